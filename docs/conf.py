"""Sphinx settings. The source folder is the repository, so relative links work as they do on a git host."""

import re
from pathlib import Path
from typing import Any

from sphinx.application import Sphinx

project = "distopt"
extensions = ["myst_parser"]
myst_heading_anchors = 4
highlight_language = "text"
html_theme = "furo"
html_title = "distopt"
html_show_copyright = False
html_static_path = ["static"]
html_css_files = ["width.css"]
root_doc = "docs/index"
include_patterns = ["docs/*.md", "docs/reference/**.md", "docs/tutorials/*.md"]
include_patterns += ["README.md", "CHANGELOG.md", "CONTRIBUTING.md"]
include_patterns += ["results/published/**.md"]
exclude_patterns = [".*", "build", "site", "study", "tuning"]


def _navigation(app: Sphinx, name: str, source: list[str]) -> None:
    """Make the sidebar from the links of the index, so that the pages need no Sphinx directives."""
    if name == root_doc:
        source[0] = source[0].replace("\n## ", "\n```{toctree}\n:hidden:\n\nOverview <../README>\n```\n\n## ", 1)
        for part in source[0].split("\n## ")[1:]:
            title, pages = part.partition("\n")[0], "\n".join(re.findall(r"\]\((\S+)\.md\)", part))
            source[0] += f"\n```{{toctree}}\n:hidden:\n:caption: {title}\n\n{pages}\n```\n"
    elif name == "docs/reference/optimizers":
        files = sorted((app.srcdir / name).glob("*.md"), key=lambda file: _read_title(file).casefold())
        pages = "\n".join(f"optimizers/{file.stem}" for file in files)
        source[0] += f"\n```{{toctree}}\n:hidden:\n\n{pages}\n```\n"
    elif name.startswith("results/"):
        source[0] = f"---\norphan: true\n---\n{source[0]}"


def _read_title(page: Path) -> str:
    return next(line for line in page.read_text("utf-8").splitlines() if line.startswith("# "))


def _place_accents(app: Sphinx, name: str, template: str, context: dict[str, Any], doctree: object) -> None:
    """Set letters such as θ̃ in the text's font, because monospace fonts on Linux draw the accent beside them."""
    if "body" in context:
        accented = r"\w[\u0300-\u036f](?![^<]*>)"  # outside tags
        context["body"] = re.sub(
            accented, r'<span style="font-family: var(--font-stack)">\g<0></span>', context["body"]
        )


def setup(app: Sphinx) -> None:
    """Register the hooks."""
    app.connect("source-read", _navigation)
    app.connect("html-page-context", _place_accents)
