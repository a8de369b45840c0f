"""Inner optimizers without a packaged file: those of optax by name, and the user's."""

from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any

import optax

from distopt import plugins
from distopt.errors import ConfigError
from distopt.optimizers.local.names import Selection, mask
from distopt.settings import present
from distopt.system.files.untrusted import reason
from distopt.system.signatures import read_signature

Maker = Callable[..., optax.GradientTransformation]

RATES = ("learning_rate", "lr", "step_size")  # the first of these parameters gets `local.learning_rate`
MASKS = ("mask", "weight_decay_mask")  # and of these, `local.decayed`
DEFAULT_RATE = 1e-3
NEEDS_OPTAX = (
    "steps are computed in JAX, so an optimizer of PyTorch cannot be used; give the method's name in optax, as "
    "local=adamw, or name a function that returns an optax.GradientTransformation"
)
#: of the methods whose steps have another scale than Adam's, and to which optax gives no default
OPTAX_RATES = {
    **dict.fromkeys(("adadelta", "lars"), 1.0),
    **dict.fromkeys(("dpsgd", "noisy_sgd", "optimistic_gradient_descent", "sm3"), 0.1),
    **dict.fromkeys(("adafactor", "fromage", "lamb", "novograd"), 0.01),
}


@cache
def of_optax() -> dict[str, Maker]:
    """Return the optimizers of `optax` and `optax.contrib` by name."""
    return {
        name: make
        for name, make in sorted((vars(optax.contrib) | vars(optax)).items())
        if name.islower() and callable(make) and not name.startswith(("_", "scale_by", "schedule_free"))
        if any(each.endswith("learning_rate") for each in read_signature(make).parameters)
    }


def maker(name: str) -> Maker | None:
    """Return the function that builds an inner optimizer, or None; raises ConfigError if it cannot be imported."""
    if ":" not in name:
        return of_optax().get(name)
    found = plugins.find("local", name, "local")
    if isinstance(found, optax.GradientTransformation | optax.MultiSteps):
        return lambda: found
    if not callable(found):
        way = "name a function that returns an optax.GradientTransformation"
        raise ConfigError(f"local={name}: it is {type(found).__name__}; {way}")
    make: Maker = found
    return make


def parameter(make: Maker, names: Sequence[str]) -> str | None:
    """Return the first of some names that is a parameter of a function."""
    return next((name for name in names if name in read_signature(make).parameters), None)


def made(
    make: Maker, name: str, settings: Mapping[str, Any], weight: Any, patterns: Selection
) -> optax.GradientTransformation:
    """Build an inner optimizer from its own settings; one with a parameter `weight_decay` also gets the decay.

    Raises:
        ConfigError: it fails, or cannot apply a setting.
    """
    rate, named = parameter(make, RATES) or RATES[0], f"local={plugins.short(name)}"
    arguments = {
        rate if key == RATES[0] else key: tuple(v) if isinstance(v, list) else v for key, v in settings.items()
    }
    if parameter(make, ["weight_decay"]):
        arguments["weight_decay"] = weight
        if patterns and present(weight):
            if not (masked := parameter(make, MASKS)):
                raise ConfigError(f"local.decayed={patterns} {named}: it decays all parameters; set local.decayed=null")
            arguments[masked] = mask(patterns)
    elif present(weight) and rate not in arguments:
        raise ConfigError(
            f"local.weight_decay={weight} {named}: decoupled weight decay needs a learning rate; give the function a "
            "parameter learning_rate, or set local.coupled_decay=true"
        )
    try:
        found = make(**arguments)
    except Exception as error:  # code of others may fail in any way
        raise ConfigError(f"{named}: {type(error).__name__}: {reason(error)}{plugins.line_of(error)}") from error
    if isinstance(found, optax.MultiSteps):
        found = found.gradient_transformation()
    if not isinstance(found, optax.GradientTransformation):
        told = f"it returns {type(found).__name__}{plugins.line_of(make)}; return an optax.GradientTransformation"
        raise ConfigError(f"{named}: {told}")
    return found
