"""Settings with which a method would run, and not be itself."""

from collections.abc import Iterator

from distopt.errors import ConfigError
from distopt.training.checks.assumptions import find_layerwise_fragments
from distopt.training.plan.experiment import Experiment


def require_faithful(experiment: Experiment) -> None:
    """Raise ConfigError with each such setting of a new run. A stored one goes on as it began."""
    if experiment.spec.is_stored:
        return
    problems = [
        *_check_inner_momentum(experiment),
        *_check_missed_rounds(experiment),
        *_check_noise(experiment),
        *find_layerwise_fragments(experiment),
    ]
    if problems:
        raise ConfigError(problems)


def _check_inner_momentum(experiment: Experiment) -> Iterator[str]:
    """Yield a problem if the rules assume another momentum than the inner optimizer has."""
    recipe = experiment.spec.recipe
    assumed = experiment.method.optimizer.inner_momentum
    actual = recipe.local.get("momentum") or 0
    if assumed is None:
        return
    if assumed != actual:
        yield f"optimizer.momentum={assumed}: {recipe.local.label} has the momentum {actual}; leave it out"
    if actual and not recipe.resets_on_pull:
        yield (
            f"{recipe.optimizer.label} {recipe.local.label}: its weights hold for a momentum that starts afresh in "
            "every window; set local.on_pull=reset"
        )


def _check_missed_rounds(experiment: Experiment) -> Iterator[str]:
    """Yield a problem if clients miss rounds, and the optimizer's rules for that cannot be used."""
    recipe = experiment.spec.recipe
    has_rules = experiment.method.optimizer.sampled is not None
    if experiment.participation.workers_sit_out and has_rules and not recipe.clients.skip_rounds:
        yield (
            f"{recipe.optimizer.label}: its rules for clients that miss rounds must lose no state or commit; leave out "
            "cluster.failures.mean_time_s, quorum.size and on_bad_commit, or the trace of absences"
        )


def _check_noise(experiment: Experiment) -> Iterator[str]:
    """Yield a problem for each setting of the model that makes the loss differ between the passes of a method."""
    model, optimizer = experiment.spec.inputs.model, experiment.spec.recipe.optimizer
    for setting in ("dropout", "dropout_input", "noise") if experiment.method.portions else ():
        if model.get(setting):
            yield (
                f"model.{setting}={model[setting]} makes the loss another function in every pass over the portions, "
                f"from which {optimizer.label} cannot learn its curvature; set model.{setting}=0"
            )
