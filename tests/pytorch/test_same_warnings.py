"""A module gets the same warnings, whether it is converted or runs eagerly."""

import inspect
import re

import pytest
from torch import nn

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.training.building import build
from distopt.training.checks import dependence, output_range, probes
from tests.pytorch import doubtful, dynamic

DOUBTFUL = f"model={doubtful.__name__}"
ACCEPTED = "conversion_check=warn"
UNTRAINED = "require a gradient, but do not train: "
#: the warning that each request gets in both executions
EXPECTED = {
    f"{DOUBTFUL}:Listing": f"{UNTRAINED}self.hidden of shape (6, 6), self.hidden of shape (6,);",
    f"{DOUBTFUL}:Scaling model.how=dict": f"{UNTRAINED}self.gains of shape (6,);",
    f"{DOUBTFUL}:Scaling model.how=attribute": f"{UNTRAINED}self.gain of shape (6,);",
    f"{DOUBTFUL}:Scaling model.how=buffer": f"{UNTRAINED}self.gain of shape (6,);",
    f"{DOUBTFUL}:Scaling model.how=closure": f"{UNTRAINED}gain of shape (6,);",
    f"{DOUBTFUL}:Scaling model.how=alias": None,
    f"{DOUBTFUL}:Scaling model.how=constant": None,
    f"{DOUBTFUL}:Plain model.loss={doubtful.__name__}:with_criterion": f"{UNTRAINED}CRITERION of shape (3, 3),",
    f"{DOUBTFUL}:Plain model.loss={doubtful.__name__}:weighted micro_batch_size=2 {ACCEPTED}": "changes its training",
    f"{DOUBTFUL}:Clamping adapter.outputs=logits {ACCEPTED}": output_range.NORMALIZED,
    f"{DOUBTFUL}:Mixing {ACCEPTED}": dependence.MIXES,
    f"{DOUBTFUL}:Hooking": None,
}
CLASSES = [name for name, each in vars(dynamic).items() if inspect.isclass(each) and issubclass(each, nn.Module)]


def list_warnings(request, execution):
    overrides = f"launcher=sim dataset={dynamic.__name__}:points adapter.execution={execution} {request}"
    warnings = probes.warnings(build(validate(compose(overrides))))
    return [re.sub(r"\d+\.\d+", "NUMBER", warning) for warning in warnings]  # which rounding may change


@pytest.mark.slow
@pytest.mark.parametrize("request_", EXPECTED, ids=lambda request: request.replace(f"{doubtful.__name__}:", ""))
def test_both_executions_warn_alike(request_):
    warnings = list_warnings(request_, "eager")
    assert [EXPECTED[request_] in warning for warning in warnings] == ([True] if EXPECTED[request_] else [])
    assert list_warnings(request_, "converted") == warnings


@pytest.mark.slow
def test_the_law_holds_for_all_other_modules_that_both_accept():
    accepted = []
    for name in CLASSES:
        try:
            warnings = [list_warnings(f"model={dynamic.__name__}:{name}", each) for each in ("converted", "eager")]
        except ConfigError:
            continue
        assert warnings[0] == warnings[1], name
        accepted.append(name)
    assert "Plain" in accepted


@pytest.mark.parametrize(
    ("request_", "warns"),
    [
        (f"{DOUBTFUL}:Scaling model.how=new", True),
        (f"{DOUBTFUL}:Late", False),
        (f"{DOUBTFUL}:Scaling model.how=initial_state", False),
        (f"{DOUBTFUL}:Plain model.loss={dynamic.__name__}:penalized", False),
    ],
    ids=["new", "late", "initial_state", "penalized"],
)
def test_of_the_tensors_that_a_pass_makes_only_parameters_are_meant_to_train(request_, warns):
    assert any(UNTRAINED in warning for warning in list_warnings(request_, "eager")) == warns


@pytest.mark.slow
@pytest.mark.parametrize("execution", ["eager", "converted"])
@pytest.mark.parametrize(
    ("model", "told"), [("Balancing", r"its output \[1\] is not added"), ("synchronized", "is not synchronized")]
)
def test_both_executions_refuse_alike(model, told, execution):
    with pytest.raises(ConfigError, match=f"{told}.*conversion_check=warn"):
        list_warnings(f"{DOUBTFUL}:{model}", execution)


def test_the_warning_survives_a_fallback():
    warnings = list_warnings(f"{DOUBTFUL}:Listing model.loss={dynamic.__name__}:mixup", "auto")
    assert [UNTRAINED in warning for warning in warnings] == [True, False]
    assert "runs eagerly" in warnings[1]


@pytest.mark.parametrize("execution", ["converted", "eager"])
def test_a_module_without_registered_parameters_is_refused_with_the_remedy(execution):
    with pytest.raises(ConfigError, match=r"no parameter gets a gradient.*nn\.ModuleList"):
        list_warnings(f"{DOUBTFUL}:OnlyListing", execution)
