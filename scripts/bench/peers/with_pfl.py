"""A row in pfl, on PyTorch: `python -m scripts.bench.peers.with_pfl ROW` beside the data."""

import sys
import time
from typing import Any

import torch
from pfl import algorithm, data, hyperparam
from pfl.aggregate.simulate import SimulatedBackend
from pfl.callback.base import TrainingProcessCallback
from pfl.metrics import Metrics
from pfl.model.pytorch import PyTorchModel

from scripts.bench.peers.pytorch import Trainer
from scripts.bench.peers.work import BATCH, ROWS, SGD_RATE, TRAIN, Work, shards


class Clock(TrainingProcessCallback):
    """Notes when each round ends."""

    def __init__(self) -> None:
        self.times: list[float] = []

    def after_central_iteration(self, *_: Any, **__: Any) -> tuple[bool, Any]:
        """Let training continue."""
        self.times.append(time.perf_counter())
        return False, Metrics()


def simulate(work: Work) -> None:
    """Train with all clients in every round, and evaluate none."""
    trainer, clock, rounds = Trainer(work), Clock(), work.steps // work.window
    network = trainer.network
    network.loss = lambda x, y: torch.nn.functional.cross_entropy(network(x), y.long())
    network.metrics = lambda x, y: {}
    clients = {k: [*map(torch.tensor, shard)] for k, shard in shards(work).items()}
    in_turn = data.get_user_sampler("minimize_reuse", list(clients))
    algorithm.FederatedAveraging().run(
        algorithm_params=algorithm.NNAlgorithmParams(rounds, rounds, work.workers, val_cohort_size=0),
        backend=SimulatedBackend(data.FederatedDataset.from_slices(clients, in_turn), val_data=None),
        model=PyTorchModel(network, torch.optim.SGD, central_optimizer=torch.optim.SGD(network.parameters(), 1.0)),
        model_train_params=hyperparam.NNTrainHyperParams(
            local_num_epochs=work.window * BATCH * work.workers // TRAIN,
            local_learning_rate=SGD_RATE,
            local_batch_size=BATCH,
        ),
        model_eval_params=hyperparam.NNEvalHyperParams(local_batch_size=None),
        callbacks=[clock],
        send_metrics_to_platform=False,
    )
    trainer.finish(clock.times)


if __name__ == "__main__":
    simulate(ROWS[sys.argv[1]])
