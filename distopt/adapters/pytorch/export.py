"""From a module to the graph of one mode, as `distopt.adapters.aten` runs it."""

import inspect
import logging
import math
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr
from io import StringIO
from typing import Any, NamedTuple

import jax
import numpy as np
import torch
from torch.export.graph_signature import InputKind, OutputKind
from torch.fx.experimental.symbolic_shapes import GuardOnDataDependentSymNode
from torch.nn.attention import SDPBackend, sdpa_kernel

from distopt.adapters.pytorch.modules import NARROW, Wrapped, held, to_numpy
from distopt.files.untrusted import reason

#: keywords that say where a tensor lies, not what it holds
PLACEMENT = {"device", "layout", "memory_format", "pin_memory", "non_blocking"}
#: operators whose decomposition would lose a gradient's end, its limit at zero, or an expected value
WHOLE = {"detach", "bernoulli", "uniform", "normal_functional"}
WHOLE |= {"sinc", "xlogy", "special_xlog1py", "binary_cross_entropy"}
#: operators whose result has a size or a Python value that depends on the data
BY_VALUE = ("_local_scalar_dense", "item", "nonzero", "masked_select", "_unique2")
DEPENDENT = (
    "its control flow or a tensor's shape depends on the data, as with `if x.sum() > 0`, `.item()` or `x[mask]`; "
    "use torch.where and masks"
)
UNTRACED = (
    "torch.export loses track of a tensor, as with `.data`; read it with `.detach()`, update buffers in place, "
    "and leave parameters to the optimizer"
)
LARGEST_BATCH = 2**16 - 1  # up to which a graph must hold; beyond, PyTorch's own limits on kernels begin


class Exported(NamedTuple):
    """A module in one mode."""

    graph: dict[str, Any]
    constants: dict[str, np.ndarray]  # tensors that are neither parameters nor buffers
    largest: int  # numbers of the largest activation of one sample
    invalid_size: int | None  # a batch size at which the module takes another path than the graph


def exported(wrapped: Wrapped, x: Any, *, training: bool) -> Exported:
    """Return the graph for batches of any size; `x` has two samples. Raises ValueError with cause and remedy."""
    program = _program(wrapped.train(training), jax.tree.map(torch.clone, x))
    signature, mode = program.graph_signature, "train" if training else "eval"
    own = {id(tensor): name for name, tensor in held(wrapped.module).items()}
    tensors = [*wrapped.named_parameters(remove_duplicate=False), *wrapped.named_buffers(remove_duplicate=False)]
    names = {target: own[id(tensor)] for target, tensor in tensors}
    (output,) = [spec.arg.name for spec in signature.output_specs if spec.kind == OutputKind.USER_OUTPUT]
    if signature.parameters_to_mutate:
        raise ValueError("its forward pass changes a parameter; make that a buffer")
    mutations = {names[target]: node for node, target in signature.buffers_to_mutate.items()}
    nodes = _needed(program.graph, {output, *mutations.values()})
    used, inputs, constants = {node.name for node in nodes}, {}, {}
    for spec in signature.input_specs:
        if spec.kind != InputKind.USER_INPUT and spec.arg.name in used:
            inputs[spec.arg.name] = name = names.get(spec.target or "", f"{mode}:{spec.target}")
            if spec.target not in names:
                constants[name] = to_numpy(program.constants[spec.target])
    calls = [node for node in nodes if node.op == "call_function"]
    graph = {"inputs": inputs, "x": [*signature.user_inputs], "output": output, "mutations": mutations}
    graph["nodes"] = [*map(_node, calls)]
    return Exported(graph, constants, max([1, *map(_per_sample, calls)]), _invalid_size(program))


def _program(wrapped: Wrapped, x: Any) -> Any:
    table = torch.export.default_decompositions()
    for operator in [each for each in table if each.name().removeprefix("aten::").partition(".")[0] in WHOLE]:
        del table[operator]

    def decomposed() -> Any:
        sizes = jax.tree.map(lambda _: {0: torch.export.Dim.DYNAMIC}, x)
        with _symbolic_len(wrapped):
            program = torch.export.export(wrapped, (x,), dynamic_shapes=[sizes])
        return program.run_decompositions(table.copy())

    try:
        with _quiet():
            try:
                return decomposed()
            except (RuntimeError, ValueError) as error:
                if "Cannot view a tensor" not in str(error):
                    raise
            with sdpa_kernel(SDPBackend.MATH):  # fused attention has other strides than its decomposition
                return decomposed()
    except GuardOnDataDependentSymNode:
        raise ValueError(DEPENDENT) from None
    except Exception as error:  # code of others may fail in any way
        if "specialized" in str(error).lower():
            raise ValueError("it fixes the batch size; use `x.shape[0]` or -1, and no loop over samples") from None
        if "fake tensor in the exported program" in str(error):
            raise ValueError(UNTRACED) from None
        raise ValueError(f"torch.export fails ({reason(error)}); see PyTorch's notes on its limitations") from None


def _invalid_size(program: Any) -> int | None:
    """Return a batch size that violates a guard, which is a condition on sizes that the export has assumed."""
    given = program.graph_signature.user_inputs
    size, *others = [node.meta["val"].shape[0].node for node in program.graph.nodes if node.name in given]
    equal = {each._expr: size.expr for each in (size, *others)}  # all fields have one batch size
    assumed = [guard.expr.xreplace(equal) for guard in size.shape_env.guards]
    guards = {guard for guard in assumed if guard.free_symbols == {size.expr}}
    numbers = {abs(int(atom)) for guard in guards for atom in guard.atoms() if atom.is_Integer}
    tried = {*range(130), *(2**n for n in range(16)), *numbers, *(n + 1 for n in numbers)}
    sizes = sorted(n for n in tried if 2 < n <= LARGEST_BATCH)
    return next((n for n in sizes if not all(guard.subs(size.expr, n) for guard in guards)), None)


@contextmanager
def _symbolic_len(wrapped: Wrapped) -> Iterator[None]:
    """Let `len(x)` be `x.shape[0]` in the user's code; Python's own returns an int, which fixes the batch size."""
    functions = [*(type(layer).forward for layer in wrapped.module.modules()), *wrapped.beside]
    found = [getattr(inspect.unwrap(function), "__globals__", {}) for function in functions]
    spaces = [it for it in found if "len" not in it and not it.get("__name__", "").startswith("torch.")]
    for space in spaces:
        space["len"] = lambda it: it.shape[0] if isinstance(it, torch.Tensor) else len(it)
    try:
        yield
    finally:
        for space in spaces:
            space.pop("len", None)


@contextmanager
def _quiet() -> Iterator[None]:
    """Keep the exporter's partial graphs and internal warnings off the terminal."""
    before = logging.root.manager.disable
    logging.disable(logging.CRITICAL)
    try:
        with warnings.catch_warnings(action="ignore"), redirect_stderr(StringIO()):
            yield
    finally:
        logging.disable(before)


def _needed(graph: Any, results: set[str]) -> list[Any]:
    """Return the nodes on which results depend, in order; assertions are not among them."""
    for node in reversed(graph.nodes):
        if node.name in results:
            results |= {each.name for each in node.all_input_nodes}
    return [node for node in graph.nodes if node.name in results]


def _node(node: Any) -> list[Any]:
    namespace = getattr(node.target, "namespace", "python")
    operator = node.target.__name__ if namespace == "aten" else f"{namespace}.{node.target.__name__}"
    if namespace == "higher_order" or operator.partition(".")[0] in BY_VALUE or _masked(node, operator):
        raise ValueError(DEPENDENT)
    if operator == "python.getitem" and node.args[1] and "max_pool" in str(node.args[0].target):
        raise ValueError("the indices of max pooling are not supported; set return_indices=False")
    keywords = {key: _plain(value) for key, value in node.kwargs.items() if key not in PLACEMENT and value is not None}
    return [node.name, operator, _plain(node.args), keywords]


def _masked(node: Any, operator: str) -> bool:
    return operator == "index.Tensor" and any(each and each.meta["val"].dtype == torch.bool for each in node.args[1])


def _plain(value: Any) -> Any:
    """Return an argument as JSON."""
    if isinstance(value, torch.fx.Node):
        return {"node": value.name}
    if isinstance(value, list | tuple):
        return [*map(_plain, value)]
    if isinstance(value, torch.dtype):
        return str(NARROW.get(value, value)).removeprefix("torch.")
    if isinstance(value, int) and not isinstance(value, bool):
        return max(-(2**31), min(value, 2**31 - 1))
    return value


def _per_sample(node: Any) -> int:
    """Return the numbers of a result for each of the two samples; 0 if it does not grow with the batch."""
    sizes = getattr(node.meta.get("val"), "shape", ())
    if all(isinstance(size, int) for size in sizes):
        return 0
    if any(not isinstance(size, int) and size.node.hint is None for size in sizes):
        raise ValueError(DEPENDENT)
    return int(math.prod(size if isinstance(size, int) else size.node.hint for size in sizes)) // 2
