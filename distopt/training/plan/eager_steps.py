"""What the steps of an eager module need of a server that takes them: its writes, and the names of its parameters."""

from distopt.errors import listed
from distopt.tasks.parameter_writes import list_writes
from distopt.training.plan.experiment import Experiment


def list_carried_writes(experiment: Experiment) -> list[str]:
    """Return the pending writes that commits carry. Workers that take the steps themselves apply them."""
    if not _steps_at_server(experiment) or _find_flattening(experiment):
        return []
    return list(list_writes(experiment.problem.model.initial[1]))


def list_faults(experiment: Experiment) -> list[str]:
    """Return how a server that sees no single parameters would train a module wrongly."""
    module = experiment.problem.model.backend.observed
    if not (module and _steps_at_server(experiment) and (flattening := _find_flattening(experiment))):
        return []
    faults = []
    if written := list_writes(experiment.problem.model.initial[1]).values():
        faults.append(f"its forward pass changes {listed(written, 3)}, and the change would be lost")
    if module.idle_params and experiment.spec.recipe.local.get("weight_decay"):
        faults.append(f"weight decay would shrink {listed(module.idle_params, 3)} in steps without a gradient")
    return [f"{fault}, because the server steps on {flattening}" for fault in faults]


def _steps_at_server(experiment: Experiment) -> bool:
    return bool(experiment.problem.model.backend.observed) and experiment.unwrapped.worker.leaves_steps_to_server


def _find_flattening(experiment: Experiment) -> str | None:
    """Return the flat arrays that a server has in place of parameters, with the remedy."""
    if experiment.spec.recipe.is_fragmented:
        return "fragments; set fragments.count=1 and fragments.blend=0"
    if experiment.mode == "shards" and not experiment.spec.execution.is_simulated:
        return "shards; set launcher.servers=1"
    return None
