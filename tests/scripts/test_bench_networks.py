"""Real rounds are set beside predictions of the same exchange."""

import pandas as pd
import pytest

from scripts.bench.networks import rounds
from scripts.bench.networks.hosts import HOSTS, SLOW
from scripts.tools.observation import Span

PARAMETERS = 65 * 256 + 257 * 256 + 257 * 10


@pytest.mark.slow
@pytest.mark.parametrize(("title", "bytes_per_number"), [("synchronous SGD", 4), ("DiLoCo with int8", 1)])
def test_one_server_is_predicted_although_a_ring_would_be_faster(tmp_path, title, bytes_per_number):
    (configuration,) = [each for each in rounds.CONFIGURATIONS if each.title.startswith(f"{title}, one server")]
    span = Span(pd.DataFrame({"compute_s": [1e-4], "steps": [1]}), 0)
    through_its_port = 2 * (HOSTS - 1) * PARAMETERS * bytes_per_number
    predicted_s = rounds._predict_round(configuration, SLOW, span, tmp_path)
    assert predicted_s == pytest.approx(through_its_port / SLOW.bytes_per_s, rel=0.02)
