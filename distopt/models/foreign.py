"""Tasks of a user's Flax, Equinox or PyTorch class, or of a function that returns such a module.

Arguments with customary names get the data's sizes, and samples get the first layout that the module can take.
"""

import inspect
import math
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

import jax
import jax.numpy as jnp

from distopt.adapters import layouts
from distopt.errors import listed
from distopt.models.adapter import Adapter
from distopt.records import Kind
from distopt.tasks import Batch, Task
from distopt.tasks.converted import Converted

OUTPUTS = (
    *("classes", "num_classes", "n_classes", "num_labels", "outputs", "num_outputs", "n_outputs", "out_features"),
    *("out_dim", "output_dim", "out_size", "output_size", "dout", "d_out"),
)
VOCABULARY = ("vocab_size", "vocabulary")
INPUTS = (
    *("inputs", "num_inputs", "n_inputs", "in_features", "n_features", "in_dim", "input_dim", "in_size"),
    *("input_size", "din", "d_in"),
)
CONTEXT = ("context", "context_length", "block_size", "seq_len", "max_len", "max_seq_len")
RANDOM = ("key", "rngs")
FRAMEWORKS = {"flax.linen.module": "linen", "flax.nnx.module": "nnx", "torch.nn.modules.module": "torch"}
PROBED = 3  # samples of the batch that a layout is traced with
LIGHTNING = ("training_step", "configure_optimizers")  # methods that a module may expect to be called


def framework(kind: type) -> str | None:
    """Return the framework of which a class is a module, without importing any."""
    homes = [base.__module__ for base in kind.__mro__ if base.__name__ == "Module"]
    found = (FRAMEWORKS.get(home) or ("equinox" if home.startswith("equinox.") else None) for home in homes)
    return next(filter(None, found), None)


def is_factory(make: Any, arguments: Mapping[str, Any]) -> bool:
    """Return whether something is called as packaged factories are, with `shape` and `classes` among these arguments.

    Of a function with `**kwargs` only a call tells: it may read them, or pass them on to a module that takes neither.
    """
    if not callable(make) or framework(make if inspect.isclass(make) else type(make)):
        return False
    names = inspect.signature(make).parameters
    if any(name in names and names[name].default is names[name].empty for name in RANDOM):
        return False
    if (named := {"shape", "classes"} <= names.keys()) or not _takes_all(names):
        return named
    try:
        make(**arguments)
    except Exception as error:  # any other is reported when the factory is called
        return not (isinstance(error, TypeError) or re.search("'(shape|classes)'", str(error)))
    return True


def _takes_all(parameters: Mapping[str, inspect.Parameter]) -> bool:
    return any(each.kind is each.VAR_KEYWORD for each in parameters.values())


def task_of(
    make: Any, settings: Mapping[str, Any], shape: tuple[int, ...], classes: int, kind: Kind, adapter: Adapter
) -> Any:
    """Return the task of a module, its class or a function; of PyTorch's the conversion; else what is returned.

    Raises:
        ValueError: settings that it lacks or does not take, or no layout gives outputs of the right shape.
    """
    if not (inspect.isclass(make) or inspect.isroutine(make)) and framework(type(make)):
        if framework(type(make)) == "torch":
            raise ValueError("it is a module with its weights drawn; name its class, or a function that makes it")
        instance = make
        make = lambda: instance  # noqa: E731
    if not callable(make):
        raise ValueError(
            f"it is {type(make).__name__}; name a Flax, Equinox or PyTorch class, or a function that makes one"
        )
    build, inferred = _builder(make, settings, _offered(shape, classes, kind, adapter))
    made = [make] if inspect.isclass(make) else []
    if not made:
        results: list[Any] = []
        jax.eval_shape(lambda: results.append(build(None)))
        made = [type(results[0])]
    if (which := framework(made[0])) is None:
        return build(None)
    try:
        found: Task | Converted = (
            _converted(made[0], build, shape, classes, kind, adapter.channels)
            if which == "torch"
            else _laid_out(lambda own: _adapted(which, build, own, kind), shape, classes, kind, adapter.channels)
        )
    except ValueError as error:
        raise ValueError(f"{error}{f' (it was built with {inferred})' * bool(inferred)}") from None
    return found.noting(arguments=inferred) if inferred else found


def _converted(
    made: type, build: Callable[[Any], Any], shape: tuple[int, ...], classes: int, kind: Kind, channels: str | None
) -> Converted:
    from distopt.adapters.pytorch import convert

    print(f"converting {made.__name__} with torch.export", file=sys.stderr, flush=True)
    converted = convert(lambda: build(None), shape, classes, kind, channels=channels, strict=False)
    if unused := [name for name in LIGHTNING if hasattr(made, name)]:
        instead = "only forward is called, dataset.kind chooses the loss, and local the optimizer"
        return converted.noting(f"{made.__name__}: the run ignores its {' and '.join(unused)}; {instead}")
    return converted


def _offered(shape: tuple[int, ...], classes: int, kind: Kind, adapter: Adapter) -> dict[str, Any]:
    """Return what the data say, by the names of the arguments that may ask for it."""
    sizes = dict.fromkeys(CONTEXT, shape[0]) if kind == "tokens" else dict.fromkeys(INPUTS, math.prod(shape))
    sizes["in_channels"] = layouts.channel_count(shape, adapter.channels)
    outputs = OUTPUTS + VOCABULARY * (kind == "tokens" or adapter.classes_as_vocabulary)
    return sizes | dict.fromkeys(outputs, classes) | {"shape": shape, "input_shape": shape, "kind": kind}


def _builder(make: Any, settings: Mapping[str, Any], offered: Mapping[str, Any]) -> tuple[Callable[[Any], Any], str]:
    """Return a function that calls `make` given a key, an nnx `Rngs` or None, and in words what the data set of it."""
    parameters = inspect.signature(partial(make.__init__, None) if inspect.isclass(make) else make).parameters
    named = {
        name: each for name, each in parameters.items() if each.kind not in (each.VAR_KEYWORD, each.VAR_POSITIONAL)
    }
    own = [name for name in named if name not in ("parent", "name", *RANDOM)]
    if strange := [f"model.{key}" for key in settings if key not in own and not _takes_all(parameters)]:
        raise ValueError(f"it takes no {listed(strange)}; its arguments are {listed(own) or 'none'}")
    given = {name: offered[name] for name in own if name in offered and name not in settings}
    inferred = ", ".join(_replacing(named[name], value) for name, value in given.items())
    given |= {key: tuple(value) if isinstance(value, list) else value for key, value in settings.items()}
    if missing := [name for name in own if name not in given and named[name].default is named[name].empty]:
        raise ValueError(f"it needs {listed(missing)}; add {' '.join(f'model.{name}=VALUE' for name in missing)}")

    def build(random: Any) -> Any:
        if not named.keys() & RANDOM:  # making a key would start JAX's backends
            return make(**given)
        from flax import nnx

        random = jax.random.key(0) if random is None else random
        rngs = random if isinstance(random, nnx.Rngs) else nnx.Rngs(random)
        streams = {"rngs": lambda: rngs, "key": lambda: rngs() if random is rngs else random}
        return make(**given, **{name: streams[name]() for name in RANDOM if name in named})

    return build, inferred


def _replacing(parameter: inspect.Parameter, value: Any) -> str:
    same = parameter.default is parameter.empty or repr(parameter.default) == repr(value)
    return f"{parameter.name}={value!r}" + f" instead of {parameter.default!r}" * (not same)


def _adapted(which: str, build: Callable[[Any], Any], shape: tuple[int, ...], kind: Kind) -> Task:
    if which == "linen":
        from distopt.adapters.linen import linen_task

        return linen_task(build(None), shape, kind)
    if which == "nnx":
        from flax import nnx

        from distopt.adapters.nnx import nnx_task

        return nnx_task(lambda rngs: nnx.clone(build(rngs)), shape, kind)
    from distopt.adapters.equinox import equinox_task

    return equinox_task(build, shape, kind)


def _laid_out(
    adapt: Callable[[tuple[int, ...]], Task], shape: tuple[int, ...], classes: int, kind: Kind, channels: str | None
) -> Task:
    """Return the task that gives samples the first layout with which the module has one output per class."""
    if kind == "tokens":
        return adapt(shape)
    x = jax.ShapeDtypeStruct((PROBED, *shape), jnp.float32)

    def attempt(layout: str) -> tuple[Task, int | None]:
        task = with_layout(adapt(jax.eval_shape(lambda x: layouts.LAYOUTS[layout](x, jnp), x).shape[1:]), layout)
        return task, _check(task, x, classes)

    try:
        task, _, warnings = layouts.chosen(attempt, layouts.candidates(shape, channels, pytorch=False), shape, channels)
    except ValueError as error:
        raise layouts.unsuited(shape, classes, kind, error) from None
    return task.noting(*warnings)


def with_layout(task: Task, layout: str) -> Task:
    """Return a task whose model gets its samples in one of `layouts.LAYOUTS`."""
    task = task.noting(input=layout)
    forward, refresh = task.forward, task.refresh

    def laid(batch: Batch) -> Batch:
        return layouts.LAYOUTS[layout](batch[0], jnp), *batch[1:]

    def rows(params: Any, state: Any, batch: Batch, key: Any) -> tuple[Any, Any]:
        outputs, state = forward(params, state, laid(batch), key)
        return outputs[:, None] if getattr(outputs, "ndim", None) == 1 else outputs, state  # one number per sample

    return task._replace(forward=rows, refresh=refresh and (lambda params, state, it: refresh(params, state, laid(it))))


def _check(task: Task, x: jax.ShapeDtypeStruct, classes: int) -> int | None:
    """Return the input channels of the first 2-D convolution; raise ValueError unless each sample has its outputs."""
    trace = jax.make_jaxpr(lambda params, state, batch: task.forward(params, state, batch, None)[0], return_shape=True)
    traced, outputs = trace(*task.initial, (x,))
    if (found := getattr(outputs, "shape", type(outputs).__name__)) != (PROBED, classes):
        raise ValueError(f"outputs {found} for {PROBED} samples")
    convolved = []
    for equation in _equations(traced.jaxpr):  # Flax takes a batch without channels for one image
        if equation.primitive.name == "conv_general_dilated":
            batch, channels, *spatial = equation.params["dimension_numbers"].lhs_spec
            if equation.invars[0].aval.shape[batch] % PROBED:
                raise ValueError("a convolution runs across samples")
            convolved += [equation.invars[0].aval.shape[channels]] * (len(spatial) == 2)
    return next(iter(convolved), None)


def _equations(jaxpr: Any) -> Iterator[Any]:
    for equation in jaxpr.eqns:
        yield equation
        for value in equation.params.values():
            if hasattr(inner := getattr(value, "jaxpr", value), "eqns"):
                yield from _equations(inner)
