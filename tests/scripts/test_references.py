"""The generated references agree with the configuration and the code that they describe."""

import ast
import re

import pytest
import yaml

from distopt import rules
from distopt.config import compose, validate
from distopt.schema.choices import descriptions, packaged, read_presets
from distopt.settings import flat
from scripts.references import api, configuration, examples, optimizers
from scripts.references.config_files import read_config_file
from scripts.references.source import find_definition, list_public_names
from scripts.tools.manual import DOCS, commands


@pytest.mark.slow
def test_each_method_has_a_page_with_a_valid_command():
    pages = sorted(DOCS.glob("reference/optimizers/*"))
    assert {page.stem for page in pages} == set(descriptions("optimizer"))
    for page in pages:
        ((_, *overrides),) = commands(page)
        config = compose(overrides)
        validate(config)
        assert config.optimizer.name == page.stem


def test_the_index_lists_each_method_once_and_in_its_family():
    index = "\n".join(optimizers.render_index(optimizers.read_methods()))
    assert sorted(re.findall(r"\(optimizers/(\w+)\.md\)", index)) == sorted(descriptions("optimizer"))
    assert "[`dpsgd`]" in index.partition("## Decentralized")[2].partition("## ")[0]


@pytest.mark.slow
def test_a_page_has_equations_all_settings_and_a_linked_source():
    for method in optimizers.read_methods():
        page = "\n".join(optimizers.render_page(method))
        sections = dict(section.split("\n", 1) for section in page.split("\n## "))
        assert re.search("```text\n.*←", sections["Update rule"], re.DOTALL), method.name
        rows = re.findall(r"^\| `(\S+)` \| `(.*?)` \| [^|\s]", sections["Settings"], re.MULTILINE)
        defaults = {"name": method.name} | {key: yaml.safe_load(default) for key, default in rows}
        assert defaults == flat(packaged(f"optimizer/{method.name}"))
        assert method.name == "sequential" or "](https://" in sections["Source"], method.name
        assert re.findall(r"arXiv:([\d.]*\d)", page) == re.findall(r"\(https://arxiv.org/abs/(.*?)\)", page)


@pytest.mark.slow
def test_a_command_has_an_inner_optimizer_that_a_tuning_tries():
    for method in optimizers.read_methods():
        inner = read_config_file(f"optimizer/{method.name}").tune.get("local")
        of_paper = inner if read_presets(method.name)["local"] == "adam" else read_presets(method.name)["local"]
        assert not inner or f"local={of_paper}" in method.overrides.split()


@pytest.mark.slow
@pytest.mark.parametrize("name", descriptions("optimizer"))
def test_a_command_gives_the_result_on_its_page(name):
    (overrides,) = (method.overrides for method in optimizers.read_methods() if method.name == name)
    assert examples.measure_result(overrides) == pytest.approx(optimizers.read_results()[overrides], rel=0.02)


@pytest.mark.slow
def test_a_result_tells_sent_from_received_bytes():
    result = examples.measure_result("launcher=sim model=logistic optimizer=diloco compression=int8 steps=10")
    assert result.bytes_down == 4 * result.parameters
    assert result.bytes_up == pytest.approx(result.parameters, rel=0.1)


@pytest.mark.slow
def test_a_page_gives_its_bytes_unless_the_index_does() -> None:
    methods = optimizers.read_methods()
    pages = {method.name: "\n".join(optimizers.render_page(method)) for method in methods}
    assert "sends and receives 19,240 bytes" in "\n".join(optimizers.render_index(methods))
    assert "A commit sends" not in pages["diloco"]
    assert "A commit sends 19,240 bytes and receives 38,480." in pages["hogwild"]


@pytest.mark.parametrize("sections", ["Use: Tests.", "Family: federated.", "Family: other.\nUse: Tests."])
def test_a_method_without_a_use_or_a_known_family_is_refused(sections):
    with pytest.raises(ValueError, match="the docstring of mine needs"):
        optimizers.parse_method("mine", f"Mine.\n\n    x ← 0\n\n{sections}")


@pytest.mark.parametrize("group", ["dataset", "local", "model"])
def test_a_group_repeats_no_row_and_loses_no_default(group):
    text = "\n".join(configuration.render_page()).partition(f"\n## {group}\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| `.*", text, re.MULTILINE)
    assert len(rows) == len(set(rows))
    for name in descriptions(group):
        section = text.partition(f"### `{group}={name}`")[2].partition("\n### ")[0].partition("Search space")[0]
        shown = dict(re.findall(r"`([\w.]+)(?:=|` \| `)(.*?)`", section))
        for key, default in packaged(f"{group}/{name}").items():
            assert key == "name" or isinstance(default, dict) or yaml.safe_load(shown[key]) == default


def test_a_shared_setting_names_the_choices_that_have_it():
    page = "\n".join(configuration.render_page())
    assert re.search(r"^\| `clip_norm` .* \| all \|$", page, re.MULTILINE)
    choices = re.findall(r"^\| `max_norm` .* \| (.*) \|$", page, re.MULTILINE)
    assert choices == ["all but schedule_free_adamw, schedule_free_sgd", "schedule_free_adamw, schedule_free_sgd"]


@pytest.mark.slow
def test_the_api_begins_with_the_main_types_and_explains_all_their_fields():
    sections = [section.split("`", 1) for section in "\n".join(api.render_page()).split("\n### `")[1:]]
    assert [name for name, _ in sections].count("Window") == 1
    for name, (_, text) in zip(api.FIRST, sections, strict=False):
        explained = re.findall(r"^- \*\*(\w+)\*\* \(`.*?`\): \S", text, re.MULTILINE)
        internal = {"carried", "average", "visits", "inherited_per_client"}
        assert explained == [field for field in getattr(rules, name)._fields if field not in internal]


@pytest.mark.slow
def test_the_api_names_every_module_and_public_function_but_no_internal_member():
    page = "\n".join(api.render_page()) + "\n"
    for module, names in api.MODULES.items():
        assert f"\n## {module}\n" in page
        assert [name for name in names.split() or list_public_names(module) if f"`{name}`" not in page] == []
    assert not re.search("inherited_per_client|keeps_more|widens_loops", page)
    assert "- `predict_proba(samples)`" in page


@pytest.mark.slow
def test_signatures_are_those_of_the_source():
    signatures = re.findall(r"```python\n(def .*?)\n```", "\n".join(api.render_page()), re.DOTALL)
    shown = [ast.parse(f"{signature}: ...").body[0] for signature in signatures]
    nodes = [find_definition(module, name).node for module in api.MODULES for name in api.list_shown_names(module)]
    functions = [node for node in nodes if isinstance(node, ast.FunctionDef)]
    assert [ast.unparse(node.args) for node in shown] == [ast.unparse(node.args) for node in functions]
