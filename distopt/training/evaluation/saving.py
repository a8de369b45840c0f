"""The model that a run saves: its final parameters with the state that evaluations use at them."""

import numpy as np

from distopt.training.pipeline import statistics
from distopt.training.pipeline.statistics import STATE
from distopt.training.plan import weights
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import shared
from distopt.training.worker.worker_programs import draw_initial_values
from distopt.trees import unnamed


def with_state(experiment: Experiment, center: dict[str, np.ndarray]) -> dict[str, np.ndarray]:
    """Return the arrays of `model.npz`: those of the final center, and the model state that they lack."""
    task, data, result = experiment.problem.model, experiment.problem.dataset, experiment.method.optimizer.result
    if weights.of_state(task.initial[1]).keys() <= center.keys():
        return center
    like, state, _ = draw_initial_values(experiment)
    if data and statistics.are_recomputed(experiment.config, task):
        members = bool(result and result.members)
        name, fresh = (
            ("member statistics", statistics.compute_member_states)
            if members
            else ("statistics", statistics.compute_model_state)
        )
        refresh = shared(experiment, name, lambda: task.jit(fresh), on=task)
        learnt = {key.removeprefix(STATE): array for key, array in center.items() if key.startswith(STATE)}
        state = refresh(
            unnamed(center, like), state, statistics.batches(data, experiment.budget.batch_size), learnt or None
        )
    lacking = {name: np.asarray(leaf) for name, leaf in weights.of_state(state).items() if name not in center}
    return weights.restore_infinities({**center, **lacking})
