"""Pages that load nothing else: style, scripts and data are inside."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

HERE = Path(__file__).parent
SIGNATURE = r"\s*<!doctype html>.{,1000}<title>[^<]* · distopt</title>.*</html>\s*\Z"  # of every template's pages


def filled(template: str, values: Mapping[str, Any], scripts: Sequence[str], folder: Path = HERE) -> str:
    """Return a page as HTML, from a folder's template and scripts.

    Values are escaped: in the text by the template, in the data as JSON without `<`.
    """
    from jinja2 import Environment, FileSystemLoader, StrictUndefined
    from markupsafe import Markup
    from plotly.offline import get_plotlyjs

    environment = Environment(
        loader=FileSystemLoader([folder, HERE]),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.policies["json.dumps_kwargs"] = {"separators": (",", ":"), "allow_nan": False}
    files = [HERE / "page.css", *(folder / name for name in scripts)]
    style, *code = (Markup(file.read_text(encoding="utf-8")) for file in files)
    return environment.get_template(template).render(
        values, style=style, script=Markup().join(code), plotly=Markup(get_plotlyjs())
    )
