"""A row in FedJAX: `python -m scripts.bench.peers.with_fedjax ROW` beside the data."""

import sys

import jax

from scripts.bench.peers.plain_jax import loss, timed
from scripts.bench.peers.work import BATCH, ROWS, SGD_RATE, Work, shards


def simulate(work: Work) -> None:
    """Train with all clients in every round; the server's SGD has no state."""
    vars(jax)["tree_map"] = jax.tree.map  # FedJAX calls it by its former name
    import fedjax

    algorithm = fedjax.algorithms.fed_avg.federated_averaging(
        grad_fn=lambda params, batch, key: jax.grad(loss)(params, batch["x"], batch["y"]),
        client_optimizer=fedjax.optimizers.sgd(SGD_RATE),
        server_optimizer=fedjax.optimizers.sgd(1.0),
        client_batch_hparams=fedjax.ShuffleRepeatBatchHParams(BATCH, num_epochs=None, num_steps=work.window),
    )
    clients = [(k, fedjax.ClientDataset({"x": x, "y": y}), jax.random.PRNGKey(k)) for k, (x, y) in shards(work).items()]
    timed(work, lambda center: algorithm.apply(algorithm.init(center), clients)[0].params)


if __name__ == "__main__":
    simulate(ROWS[sys.argv[1]])
