"""What a run asks of a cluster: from an experiment, or from a configuration without training and without data."""

from collections.abc import Mapping
from typing import Any

import jax
import jax.numpy as jnp

from distopt import datasets, local, models, modes, optimizers
from distopt.cluster import Cluster, Regions, Workload
from distopt.errors import ConfigError
from distopt.models.adapter import Adapter
from distopt.records import LOSS
from distopt.rules import Params
from distopt.tasks import Task
from distopt.training.adding import apart, gathers
from distopt.training.budget import UNLIMITED, by_key, divide, steps_of, whole_portions
from distopt.training.building import peered
from distopt.training.experiment import Experiment
from distopt.training.loading import tokenizer
from distopt.training.rounds import plan
from distopt.training.shapes import shapes, traffic
from distopt.training.trial import exchange
from distopt.trees import tree_bytes


def cluster(experiment: Experiment) -> Cluster:
    """Return the cluster model of an experiment."""
    found = Cluster.from_settings(modes.cluster_settings(experiment.config))
    return found._replace(collective=found.collective and found.collective._replace(gathers=gathers(experiment)))


def workload(experiment: Experiment) -> Workload:
    """Return what an experiment asks of a cluster."""
    rules, layout = experiment.optimizer, shapes(experiment)
    served, sent = modes.collective(experiment.config) == "server", traffic(layout, rules.synchrony)
    return Workload(
        workers=experiment.workers,
        window=experiment.window,
        steps=experiment.budget,
        synchrony=rules.synchrony,
        until=rules.worker.steps.until,
        bytes_up=sent.up,
        bytes_down=sent.reply,
        bytes_center=tree_bytes(layout.center) if rules.worker.pull else None,
        apart=apart(experiment) if not served and rules.synchrony.barrier(experiment.workers) else None,
        parameters=sum(leaf.size for leaf in jax.tree.leaves(layout.params)),
        seed=experiment.seed,
        batch_size=experiment.batch_size,
        peering=experiment.peering,
        regions=_regions(experiment, layout.params),
        cohorts=experiment.cohorts,
    )


def _regions(experiment: Experiment, params: Params) -> Regions | None:
    """Return what the servers of regions ask of a cluster; None: all workers have the same server."""
    above, groups = experiment.optimizer.above, experiment.optimizer.synchrony.groups
    if above is None or groups is None:
        return None
    traced = jax.eval_shape(lambda p: exchange(above.rules, p, groups), params)
    sizes = tree_bytes(traced.message), tree_bytes(traced.reply)
    return Regions(groups, above.period, above.waits, above.rules.synchrony, *sizes)


def workload_from_config(
    config: Mapping[str, Any], samples: int | None = None, parameters: int | None = None
) -> Workload:
    """Return the workload of a resolved configuration; see `experiment_from_config`."""
    return workload(experiment_from_config(config, samples, parameters))


def experiment_from_config(
    config: Mapping[str, Any], samples: int | None = None, parameters: int | None = None
) -> Experiment:
    """Return the experiment of a resolved configuration without its data.

    Args:
        config: plain containers, checked by `distopt.config.validate`.
        samples: size of the training set, dealt out evenly; by default that of the data set, which is loaded where its
            name does not tell, or how many samples each worker has. It may be less than the number of workers; some
            workers then take no steps.
        parameters: d of float32; by default those of the model on these data.

    Raises:
        ConfigError: settings that do not fit together, or a run that nothing would end.
        DataError: data that are needed and missing.
    """
    data = datasets.size(config["dataset"], tokenizer(config)) if samples is None or parameters is None else None
    dealt = samples is None  # as in a run
    if data is not None and dealt:
        samples = data.samples
    uneven = dealt and config["dataset"].get("partition") in ("dirichlet", "key")
    config, loaded = by_key(config, datasets.load(config["dataset"], tokenizer(config)) if uneven else None)
    tx = local.build(config["local"])
    optimizer = optimizers.from_config(config, tx)
    workers = min(config["workers"], optimizer.workers or config["workers"])
    clients = optimizers.clients_of(config, optimizer)
    if loaded:
        shards, steps = divide(config, loaded, clients)
        sizes = [len(shard) for shard in shards]
    else:
        small, rest = divmod(samples or 0, clients)
        sizes = [small + (k < rest) for k in range(clients)]
        steps = steps_of(config, config["dataset"].get("context"), sizes)
        sizes = [samples or 0] * clients if config["dataset"].get("partition") == "shared" else sizes
    window, steps, cohorts, _ = plan(config, sizes, steps, workers)
    if steps.min() >= UNLIMITED and config["stop"]["updates"] is None and config["stop"]["seconds"] is None:
        raise ConfigError("nothing ends this run in a prediction: set epochs, steps, stop.updates or stop.seconds")
    return Experiment(
        config=config,
        dataset=None,
        model=_model(config, data, parameters),
        local=optimizer.local or tx,
        optimizer=optimizer,
        workers=workers,
        window=window,
        batch_size=config["batch_size"] if samples else 0,
        seed=config["seed"],
        shards=[],
        budget=whole_portions(steps, optimizer, window),
        peering=peered(config, optimizer, workers),
        cohorts=cohorts,
    )


def _model(config: Mapping[str, Any], data: datasets.Size | None, parameters: int | None) -> Task:
    """Return the task, or a stand-in with the right number of parameters that is never evaluated."""
    if parameters is None:
        given = (data.shape, data.classes, data.kind, data.sparse) if data else (None, None)
        return models.build(config["model"], *given, adapter=Adapter.of(config))
    return Task(lambda key: (jnp.zeros(parameters), {}), lambda *_: ((), {}), lambda *_: {}, (LOSS,))
