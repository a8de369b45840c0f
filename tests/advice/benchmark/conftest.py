import pytest

from tests.advice.search.conftest import command  # noqa: F401

BOWL = """\
version: 1
workloads:
  bowl: model=booth dataset=none local=sgd local.on_pull=keep target=0.5 final_seeds=2
settings: workers=4 steps=400 launcher.width=1
optimizers: [averaging, diloco]
searches: 1
windows: [1, 8]
trials: 4
ratios: [0.1, 30]
clusters:
  homogeneous: cluster=homogeneous cluster.step.law=deterministic
other_clusters:
  stragglers: cluster=stragglers
"""


@pytest.fixture
def bowl(tmp_path):
    """The file of a benchmark on a quadratic function."""
    (path := tmp_path / "bowl.yaml").write_text(BOWL)
    return path
