"""The tiers of the real suite fit their budgets, leave out no test function, and have what they promise."""

import ast

import pytest

from distopt.cli import COMMANDS
from distopt.config import GROUPS, choices
from tests.suite import ROOT, required
from tests.suite.options import CASES
from tests.suite.selection import BUDGET_MINUTES, CORE, LAWS, PYTORCH, QUICK, assign_tiers, sum_seconds

MOST_UNMEASURED = 100  # cases, which no budget counts


@pytest.fixture(scope="module")
def tiers(request):
    """The tier of each case, if the whole suite was collected."""
    if request.config.args_source != pytest.Config.ArgsSource.TESTPATHS:
        pytest.skip("a part of the tests only")
    return assign_tiers(request.config.stash[CASES])


@pytest.mark.parametrize("tier", BUDGET_MINUTES)
def test_a_tier_fits_its_budget(tiers, tier):
    minutes = sum_seconds(case for case in tiers if tiers[case] == tier) / 60
    assert 0 < minutes <= BUDGET_MINUTES[tier], "make tests cheaper, lower the limit per case, or add a shard"


def test_the_laws_take_three_minutes_at_most(tiers):
    assert 0 < sum_seconds(case for case in tiers if case.file.startswith(LAWS) and not case.is_repetition) <= 180


def test_nearly_all_cases_are_measured(tiers):
    unmeasured = [case.id for case in tiers if case.seconds is None]
    assert len(unmeasured) <= MOST_UNMEASURED, "run `make test-durations`"


def test_every_function_has_a_case_that_is_no_repetition(tiers, request):
    written = {
        f"{path.relative_to(ROOT).as_posix()}::{node.name}"
        for path in (ROOT / "tests").rglob("test_*.py")
        for node in ast.parse(path.read_bytes()).body
        if isinstance(node, ast.FunctionDef) and node.name.startswith("test_")
    }
    if request.config.option.tiers in (QUICK, None):  # these need no PyTorch
        written = {function for function in written if not function.startswith(PYTORCH)}
    assert written - {case.function for case in tiers if not case.is_repetition} == set()


def test_every_optimizer_is_held_to_the_contract(tiers):
    contracts = {f"tests/optimizers/test_contract.py::test_contract[{name}]" for name in choices("optimizer")}
    assert contracts <= {case.id for case in tiers if not case.is_repetition}


def test_every_choice_of_every_group_is_composed(tiers):
    test = "test_every_file_in_conf_composes_and_is_explained"
    names = {case.id.partition("::")[2] for case in tiers if not case.is_repetition}
    assert {f"{test}[{group}-{name}]" for group in GROUPS for name in choices(group)} <= names


def test_every_ci_run_has_every_mechanism_on_real_processes(tiers):
    always_on_ray = {case.id for case, tier in tiers.items() if case.on_ray and tier in (QUICK, CORE)}
    assert set(required.RAY_MECHANISMS.values()) <= always_on_ray


def test_the_quick_tier_has_every_command_and_launcher(tiers):
    assert set(required.BY_COMMAND) == set(COMMANDS)
    assert set(required.BY_LAUNCHER) >= set(choices("launcher"))
    assert {case.id for case, tier in tiers.items() if tier == QUICK} >= required.IN_QUICK
