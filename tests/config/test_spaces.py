"""Whatever can be tuned says where; see `distopt.config.spaces`."""

from pathlib import Path

import pytest
import yaml
from omegaconf import OmegaConf, open_dict

from distopt.config import choices, validate
from distopt.config.overrides import compose_unchecked
from distopt.config.spaces import Declared, Range, declared, space
from distopt.errors import ConfigError
from distopt.schema.choices import UNSEARCHED
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from distopt.settings import METHOD, flat

NO_SPACES = {*Declared._fields, UNSEARCHED}

CONF = Path(__file__).parents[2] / "conf"
FILES = [path for group in METHOD for path in sorted((CONF / group).glob("*.yaml"))]


@pytest.mark.parametrize("path", FILES, ids=lambda path: f"{path.parent.name}-{path.stem}")
def test_every_file_declares_a_space_around_its_defaults(path: Path) -> None:
    settings = yaml.safe_load(path.read_text(encoding="utf-8"))
    assert "tune" in settings, f"{path}: add `tune:` with spaces, or `tune: {{}}` if there is nothing to tune"
    given = {key: value for key, value in settings.pop("tune").items() if key not in NO_SPACES}
    defaults = OmegaConf.create(settings | {"workers": 8, "clients": {"share": 1}})
    for key, dimension in space(
        Overrides.parse([f"{key}={value}" for key, value in flat(given).items()]), defaults
    ).items():
        default = OmegaConf.select(defaults, key)
        assert isinstance(dimension, Range)
        if default is None:  # it follows the workers, as its range does
            continue
        assert dimension.low <= default <= dimension.high, key
        assert dimension.whole == isinstance(default, int), key
        assert dimension.low == {"window": 1, "momentum": 0}.get(key, dimension.low), key


@pytest.mark.slow
@pytest.mark.parametrize(
    ("own", "expected"),
    [
        ("", {"window": "tag(log,interval(1,50))", "gamma": "tag(log,interval(1e-7,1.0))"}),
        ("tune: {window: [5, 10], gamma: null}", {"window": "choice(5,10)"}),
    ],
)
def test_a_file_inherits_spaces_and_its_runs_do_not_have_them(tmp_path, own, expected):
    (tmp_path / "optimizer").mkdir()
    (tmp_path / "optimizer" / "mine.yaml").write_text(f"defaults: [adag, _self_]\n{own}\n")
    spaces = declared(Overrides.parse(["optimizer=mine"]), str(tmp_path)).spaces
    assert spaces.without("local") == {f"optimizer.{key}": value for key, value in expected.items()}
    mine = compose_unchecked(["optimizer=mine"], str(tmp_path))
    assert mine == compose_unchecked(["optimizer=adag"], str(tmp_path))
    assert mine.optimizer == compose_unchecked(["optimizer=adag"]).optimizer


@pytest.mark.slow
@pytest.mark.parametrize(
    ("own", "told"),
    [
        ("{windw: [1, 2]}", "optimizer.windw=choice.1,2.: no such setting"),
        ("{window: 5}", "optimizer.window=5: is no search space"),
        ("{min_rounds: many}", "tune.min_rounds=many must be"),
        ("{includes: {agn: [1]}}", "tune.includes: .1. must be overrides by name"),
        ("{includes: {agn: optimizer.gama=1}}", "optimizer.gama: no such key"),
        ("{local: sdg}", "local=sdg: no such choice"),
    ],
)
def test_a_wrong_declaration_is_named(tmp_path, own, told):
    (tmp_path / "optimizer").mkdir()
    (tmp_path / "optimizer" / "mine.yaml").write_text(f"defaults: [adag, _self_]\ntune: {own}\n")
    with pytest.raises(ConfigError, match=told):
        build_contenders(Overrides.parse(["optimizer=mine"]), str(tmp_path))


def test_a_configuration_from_an_applications_own_hydra_may_have_spaces():
    config = compose_unchecked([])
    with open_dict(config):
        config.optimizer.tune = {"window": "interval(1,2)"}
    assert validate(config) == validate(compose_unchecked([]))


@pytest.mark.slow
def test_a_second_inner_optimizer_is_searched_unless_the_user_chose_one():
    (fedopt,) = build_contenders(Overrides.parse(["optimizer=fedopt"]))
    assert (fedopt.config().local.name, fedopt.space["local.learning_rate"].high) == ("sgd", 1)
    assert [each.config().local.name for each in fedopt.variants] == ["adam"]
    turned = fedopt.lead_with("adam")
    assert [each.config().local.name for each in (turned, *turned.variants)] == ["adam", "sgd"]
    assert (turned.space, turned.variants[0].space) == (fedopt.variants[0].space, fedopt.space)
    for word in ("local=adam", "local.learning_rate=0.01"):
        assert build_contenders(Overrides.parse(["optimizer=fedopt", word]))[0].variants == ()


@pytest.mark.slow
@pytest.mark.parametrize("group", METHOD)
def test_the_ends_of_every_space_are_valid(group: str) -> None:
    for name in choices(group):
        chosen = [f"{group}={name}", "launcher=sim"]
        if group == "local":  # which not every optimizer suits
            chosen.append("optimizer=synchronous")
        dimensions = space(declared(Overrides.parse(chosen)).spaces, compose_unchecked(chosen))
        for end in (0, -1):
            validate(compose_unchecked([*chosen, *(f"{key}={each.ends[end]}" for key, each in dimensions.items())]))


def test_ranges_hold_what_the_setting_can_be() -> None:
    config = OmegaConf.create({"window": 10, "rate": 0.1, "bound": None})
    words = ["window=interval(1.5,9.5)", "rate=tag(log,interval(1e-3,1))", "bound=null,2"]
    window, rate, bound = space(Overrides.parse(words), config).values()
    assert window == Range(2, 9, whole=True)
    assert rate == Range(0.001, 1, log=True)
    assert bound.ends == ("null", "2")
    with pytest.raises(ConfigError, match=r"window=range\(3,3\): holds no value"):
        space(Overrides.parse(["window=range(3,3)"]), config)
    with pytest.raises(ConfigError, match=r"window=interval\(1.2,1.8\): holds no whole number"):
        space(Overrides.parse(["window=interval(1.2,1.8)"]), config)
    with pytest.raises(ConfigError, match="a logarithm needs numbers > 0"):
        space(Overrides.parse(["rate=tag(log,interval(0,1))"]), config)


@pytest.mark.slow
def test_values_are_short_and_stay_in_their_range() -> None:
    assert Range(1e-4, 1e-1, log=True).word(0.0123456) == "0.0123"
    assert Range(0.9, 0.9999).ends == ("0.9", "0.9999")
    assert Range(0.9, 0.9999).word(0.99951) == "0.9995"
    assert Range(0.12345, 1).word(0.12345) == "0.1235"
