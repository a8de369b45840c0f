"""The records of PyTorch modules survive the JSON in which pretrained models are cached and renamed."""

import pytest

from distopt.pytorch import records as records
from distopt.rules.layout import Parameter

SHARED = {
    "data": records.DataSignature((8, 3), 2, "classes", "int64"),
    "arrays": records.ArrayIndex(
        {"w": records.ArraySpec((2, 3), "float32")}, {"n": records.ArraySpec((), "int32")}, ["b"], {"tied": "w"}, ["w"]
    ),
    "activation_size": 24,
    "differences": [],
    "notes": {"input": "x"},
    "warnings": ["doubt"],
    "faults": [],
    "synchronized_layers": ["norm"],
}
EXPORTED = records.ExportedModule(
    **SHARED,
    batch_limit=records.BatchLimit(17, "it splits"),
    train_graph={"nodes": [1]},
    eval_graph={"nodes": []},
    single_sample_warning=None,
)
EAGER = records.EagerModule(
    **SHARED,
    obstacle="it branches",
    output_shape=[4, 2],
    layout=[Parameter("w", "head", (1,), (0,))],
    running_statistics=[],
    learnt_state=["n"],
    eval_flops=12,
    train_flops=24,
    is_random_in_eval=False,
    eval_activation="softmax",
    train_activation="",
    idle_params=["w"],
)


@pytest.mark.parametrize("module", [EXPORTED, EAGER], ids=["exported", "eager"])
def test_a_record_is_parsed_as_it_was_dumped(module):
    assert repr(records.parse_module(records.dump_module(module))) == repr(module)  # with the types of its parts
