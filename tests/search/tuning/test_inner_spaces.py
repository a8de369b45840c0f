"""An inner optimizer has one search space and one second start, wherever it runs."""

import json

import pytest

from distopt.analysis.tuning.audit import compare_spaces
from distopt.cli import main
from distopt.config.spaces import Range, declared
from distopt.errors import ConfigError
from distopt.schema.choices import descriptions, packaged
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.settings import Settings
from distopt.search.tuning.workload import build_workload, enter_methods

pytestmark = pytest.mark.slow

ADAM = {"local.b1": "0.45", "local.b2": "0.98", "local.clip_norm": "0.5"}
BOWL = "launcher=sim model=quadratic dataset=none epochs=null steps=200 workers=1 local=adam target=1e-4 within=2"


def build(overrides, folder=None):
    (contender,) = build_contenders(Overrides.parse(f"launcher=sim {overrides}"), folder)
    return contender


def list_inner_keys(contender):
    return {key for key in contender.space if key.startswith("local.")} - {"local.learning_rate"}


@pytest.mark.parametrize("optimizer", descriptions("optimizer"))
def test_every_method_has_the_space_and_start_of_its_inner_optimizer(optimizer):
    declaration = declared(Overrides({"optimizer": optimizer, "local": "adam"}))
    assert (dict(declaration.momenta), dict(declaration.start)) == ({"local.b1": "interval(0,0.95)"}, ADAM)


@pytest.mark.parametrize(
    ("overrides", "keys", "start"),
    [
        ("optimizer=synchronous", {"local.b1"}, ADAM),
        ("optimizer=diloco", {"local.b1"}, ADAM),
        ("optimizer=agn local=nesterov", {"local.momentum"}, {"local.momentum": "0.45", "local.clip_norm": "1.0"}),
        ("optimizer=agn local=lamb", {"local.b1"}, {}),
        ("optimizer=agn local.b1=0.9 local.b2=0.999", set(), {"local.clip_norm": "0.5"}),
        ("optimizer=agn local.b1=0.8,0.9 local.clip_norm=null", {"local.b1"}, {"local.b2": "0.98"}),
    ],
)
def test_what_the_user_gave_stays(overrides, keys, start):
    contender = build(overrides)
    assert (list_inner_keys(contender), dict(contender.second_start)) == (keys, start)


def test_every_inner_optimizer_declares_its_momentum_and_a_valid_second_start():
    for name in descriptions("local"):
        has_momentum = bool(packaged(f"local/{name}").keys() & {"b1", "momentum"})
        contender = build(f"optimizer=sequential local={name}")
        assert bool(contender.momenta) == has_momentum, name
        assert contender.config(contender.second_start) != contender.config(), name
        assert contender.accepts(contender.second_start), name


def write_inner(folder, declaration):
    (folder / "local").mkdir()
    (folder / "local/mine.yaml").write_text(f"defaults: [adam, _self_]\n{declaration}\n")
    return str(folder)


@pytest.mark.parametrize(
    ("declaration", "space", "start"),
    [
        ("tune: {b1: null}", None, "b2=0.98 clip_norm=0.5"),
        ("tune: {momenta: null, start: null}", None, ""),
        ("tune: {momenta: {b1: null}}", None, "b2=0.98 clip_norm=0.5"),
        ("tune: {momenta: {b1: 'interval(0.2,0.8)'}, start: {b2: null}}", Range(0.2, 0.8), "b1=0.45 clip_norm=0.5"),
        ("b1: 0.8\nb2: 0.95", Range(0, 0.95), "b1=0.45 clip_norm=0.5"),
        ("b2: 0.95\ntune: {start: {b2: 0.9}}", Range(0, 0.95), "b1=0.45 b2=0.9 clip_norm=0.5"),
    ],
)
def test_a_file_can_change_them(tmp_path, declaration, space, start):
    contender = build("optimizer=diloco local=mine", write_inner(tmp_path, declaration))
    assert (contender.space.get("local.b1"), str(contender.second_start).replace("local.", "")) == (space, start)


@pytest.mark.parametrize(
    ("declaration", "message"),
    [
        ("momenta: true", "must be spaces by name"),
        ("at_server: {b1: [0, 0.5]}", "tune.at_server=.*rename it to tune.momenta"),
        ("at_server: null", "tune.at_server=null.*rename it to tune.momenta"),
        ("momenta: {b3: [0, 1]}", "no such setting"),
        ("start: {b3: 0.5}", "b3"),
        ("start: {b2: 7}", "b2=7"),
    ],
)
def test_a_wrong_declaration_is_refused(tmp_path, declaration, message):
    with pytest.raises(ConfigError, match=message):
        build("optimizer=synchronous local=mine", write_inner(tmp_path, f"tune: {{{declaration}}}"))


def test_a_second_start_lacks_what_a_method_refuses():
    shared = Overrides.parse("launcher=sim model=logistic")
    methods = {name: Overrides({"optimizer": name}) for name in ("agn", "sandblaster")}
    workload = build_workload(enter_methods(shared, methods, None), Settings())
    assert [sorted(ADAM.keys() - each.second_start.keys()) for each in workload.contenders] == [[], ["local.clip_norm"]]


def test_two_spellings_of_one_algorithm_get_the_same_time(capsys, tmp_path):
    words = f"{BOWL} optimizer=sequential,synchronous optimizer.window=1 trials=7 seeds=1 final_seeds=1"
    assert main(["tune", *words.split(), f"output={tmp_path}", "--format", "json"]) == 0
    answer = json.loads(capsys.readouterr().out)
    one, other = answer["rows"]
    assert (one["setting"], one["time_to_target_s"]) == (other["setting"], pytest.approx(other["time_to_target_s"]))
    assert "trials" not in {finding["kind"] for finding in answer["findings"]}


def test_a_caveat_names_the_setting_also_across_commands(capsys, tmp_path):
    common = [*BOWL.split(), "optimizer.window=1", "trials=2", "seeds=1", "final_seeds=1", f"output={tmp_path}"]
    common[common.index("target=1e-4")] = "target=1"
    main(["tune", *common, "optimizer=sequential", "local.b1=0.8,0.9"])
    main(["tune", *common, "optimizer=synchronous"])
    capsys.readouterr()
    main(["compare", str(tmp_path)])
    screen = " ".join(capsys.readouterr().out.split())
    assert "unequal search spaces: synchronous SGD could try other values of local.b1" in screen


def test_only_the_same_inner_optimizer_is_compared():
    free, fixed = {"local.learning_rate": "", "local.b1": ""}, {"local.learning_rate": ""}
    spaces = {"a": {"adam": free}, "b": {"sgd": fixed}, "c": {"sgd": fixed, "adam": fixed}}
    (finding,) = compare_spaces(spaces)
    assert (finding.optimizer, "a could try other values of local.b1;" in finding.words) == ("c", True)
    assert not list(compare_spaces({label: {"adam": {"local.b1": "0,0.5"}} for label in "ab"}))
