"""A mixture of experts of `transformers` trains on the loss that it computes itself, with that of its router."""

import numpy as np
import pytest
import torch
import transformers

import distopt
from distopt.config import compose, validate
from distopt.training.building import build
from distopt.training.worker.batches import Itinerary

pytestmark = pytest.mark.slow

SIZES = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2, "vocab_size": 50}
SIZES |= {"num_key_value_heads": 2, "num_local_experts": 4, "router_aux_loss_coef": 3.0, "output_router_logits": True}


def make_model():
    return transformers.MixtralForCausalLM(transformers.MixtralConfig(initializer_range=0.3, **SIZES))


@pytest.mark.parametrize(("execution", "parts"), [("eager", 1), ("eager", 2), ("converted", 1)])
def test_a_step_equals_that_of_transformers(execution, parts, tmp_path):
    np.save(tmp_path / "tokens.npy", np.arange(400) * 7 % 50)
    overrides = f"launcher=sim dataset=tokens dataset.file={tmp_path}/tokens.npy dataset.context=8 workers=1 steps=1 "
    overrides += f"model={__name__}:make_model adapter.execution={execution} optimizer=synchronous evaluate.points=1 "
    overrides += "local=sgd local.learning_rate=1 batch_size=4" + " micro_batch_size=2" * (parts - 1)
    run, experiment = distopt.run(overrides, output=tmp_path), build(validate(compose(overrides)))

    torch.manual_seed(0)
    model = make_model()
    rows = Itinerary(experiment, 0).next().indices[0]
    for blocks in torch.tensor(np.asarray(experiment.problem.dataset.train[0][rows], np.int64)).chunk(parts):
        outputs = model(blocks, labels=blocks)
        (outputs.loss / parts).backward()
    for name, parameter in model.named_parameters():
        np.testing.assert_allclose(run.params[name], (parameter - parameter.grad).detach(), atol=1e-5, err_msg=name)
    assert run.summary["validation_loss_final"] < np.log(50) + 2, "the router's loss of about 6 is not measured"
