"""A row in Flower's simulation: `python -m scripts.bench.peers.flower ROW` beside the data."""

import importlib
import os
import sys
import time
from functools import cache
from typing import Any

import torch
from flwr.app import ArrayRecord, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import ServerApp
from flwr.serverapp.strategy import FedAvg
from flwr.simulation import run_simulation

from scripts.bench.peers.pytorch import Trainer
from scripts.bench.peers.work import ROWS, SGD_RATE, Work

# One actor for each core. Without `resources` Ray asks a cloud metadata service for TPUs.
RAY = {"address": "local", "num_cpus": os.cpu_count(), "include_dashboard": False, "resources": {"TPU": 0}}
BACKEND = {"init_args": RAY | {"object_store_memory": 2**28}, "client_resources": {"num_cpus": 1, "num_gpus": 0}}

_trainer = cache(Trainer)  # an actor keeps network and data from client to client


def _round(work: Work, message: Any, client: int) -> Any:
    trainer = _trainer(work)
    network = trainer.network
    network.load_state_dict(message.content["arrays"].to_torch_state_dict())
    *_, steps = trainer.steps(network, torch.optim.SGD(network.parameters(), SGD_RATE), client, work.window)
    content = {"arrays": ArrayRecord(network.state_dict()), "metrics": MetricRecord({"num-examples": steps})}
    return Message(RecordDict(content), reply_to=message)


def simulate(work: Work) -> None:
    """Train with all clients in every round."""
    clients, server, times = ClientApp(), ServerApp(), list[float]()
    clients.train()(lambda message, context: _round(work, message, context.node_config["partition-id"]))

    def clock(replies: list[Any], weight: str) -> Any:
        times.extend([time.perf_counter()] * (len(replies) == work.workers))  # `finish` refuses if one is missing
        return MetricRecord()

    def serve(grid: Any, context: Any) -> None:
        trainer, everyone = _trainer(work), dict.fromkeys(("min_train_nodes", "min_available_nodes"), work.workers)
        strategy = FedAvg(**everyone, fraction_evaluate=0, train_metrics_aggr_fn=clock)
        ended = strategy.start(grid, ArrayRecord(trainer.network.state_dict()), num_rounds=work.steps // work.window)
        trainer.network.load_state_dict(ended.arrays.to_torch_state_dict())
        trainer.finish(times)

    server.main()(serve)
    run_simulation(server, clients, work.workers, backend_config=BACKEND)


if __name__ == "__main__":  # imported by name, as actors would get a new cache with every call of `__main__`
    importlib.import_module("scripts.bench.peers.flower").simulate(ROWS[sys.argv[1]])
