"""From a module to the graph of one mode, as `distopt.pytorch.aten` runs it."""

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

from distopt import plugins
from distopt.pytorch import aten
from distopt.pytorch.aliases import Aliases
from distopt.pytorch.batch_sizes import Limit, limits
from distopt.pytorch.causal_masks import ATTENTION, replace_causal_masks
from distopt.pytorch.modules import NARROW, Wrapped, held, to_numpy
from distopt.pytorch.tracing import DETACHED, LINE, Trace, note_blocks, noted
from distopt.system.files.untrusted import reason

#: keywords that say where a tensor lies, not what it holds
PLACEMENT = {"device", "layout", "memory_format", "pin_memory", "non_blocking"}
#: operators whose decomposition would lose a gradient's end, its limit at zero, or an expected value
WHOLE = {"detach", "bernoulli", "uniform", "normal_functional"}
WHOLE |= {"sinc", "xlogy", "special_xlog1py", "binary_cross_entropy"}
WHOLE |= {"scaled_dot_product_attention"}  # for which a GPU has a fused kernel
WHOLE |= {"max_unpool2d"}  # whose decomposition inspects its indices
WHOLE |= {name.partition(".")[0] for name in aten.recurrent.OPERATORS}  # whose decomposition has every time step
#: operators whose result has a size that depends on the data
BY_VALUE = ("nonzero", "masked_select", "_unique2")
DEPENDENT = "its control flow or a tensor's shape depends on the data{}"
FIXED = "it fixes the batch size{}"
UNTRACED = "torch.export loses track of a tensor, as when `.data` is assigned"


class Exported(NamedTuple):
    """A module in one mode."""

    graph: dict[str, Any]
    constants: dict[str, np.ndarray]  # tensors that are neither parameters nor buffers
    largest: int  # numbers of the largest activation of one sample
    branches: list[Limit]  # where the module takes another path than the graph
    chunks: list[Limit]  # where it begins to split a batch, which the graph takes whole


def exported(wrapped: Wrapped, x: Any, *, training: bool) -> Exported:
    """Return the graph for batches of any size; `x` has two samples. Raises ValueError with the cause."""
    trace = Trace(Aliases(wrapped.module))
    program = _program(wrapped.train(training), jax.tree.map(torch.clone, x), trace)
    signature, mode = program.graph_signature, "train" if training else "eval"
    own = {id(tensor): name for name, tensor in held(wrapped.module).items()}
    tensors = [*wrapped.named_parameters(remove_duplicate=False), *wrapped.named_buffers(remove_duplicate=False)]
    names = {target: own[id(tensor)] for target, tensor in tensors}
    (output,) = [spec.arg.name for spec in signature.output_specs if spec.kind == OutputKind.USER_OUTPUT]
    if signature.parameters_to_mutate:
        node = next(each for each in program.graph.nodes if each.name in signature.parameters_to_mutate)
        changed = f"{names[signature.parameters_to_mutate[node.name]]}{noted(node, LINE)}"
        raise ValueError(f"its forward pass changes the parameter {changed}")
    mutations = {names[target]: node for node, target in signature.buffers_to_mutate.items()}
    replace_causal_masks(program.graph)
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
    graph["detached"] = [node.name for node in calls if noted(node, DETACHED) and _has_tensors(node)]
    sizes = limits(trace.guards, trace.sizes), limits(trace.chunks, trace.sizes, 1)
    return Exported(graph, constants, max([1, *map(_per_sample, calls)]), *sizes)


def _program(wrapped: Wrapped, x: Any, trace: Trace) -> Any:
    table = torch.export.default_decompositions()
    for operator in [each for each in table if each.name().removeprefix("aten::").partition(".")[0] in WHOLE]:
        del table[operator]

    def decomposed() -> Any:
        sizes = jax.tree.map(lambda _: {0: torch.export.Dim.DYNAMIC}, x)
        with trace.following(wrapped), torch.enable_grad():
            program = torch.export.export(wrapped, (x,), dynamic_shapes=[sizes])
        note_blocks(program)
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
    except GuardOnDataDependentSymNode as error:
        raise ValueError(DEPENDENT.format(plugins.line_of(error))) from None
    except Exception as error:  # code of others may fail in any way
        if "specialized" in str(error).lower():
            fixing = (each.line for each in limits(trace.guards, trace.sizes))
            raise ValueError(FIXED.format(next(filter(None, fixing), ""))) from None
        if "fake tensor in the exported program" in str(error):
            raise ValueError(UNTRACED) from None
        raise ValueError(f"torch.export fails{plugins.line_of(error)}: {reason(error)}") from None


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
    namespace, line = getattr(node.target, "namespace", "python"), noted(node, LINE)
    operator = node.target.__name__ if namespace == "aten" else f"{namespace}.{node.target.__name__}"
    if namespace == "higher_order" or operator.partition(".")[0] in BY_VALUE or _masked(node, operator):
        raise ValueError(DEPENDENT.format(line))
    if operator == "python.getitem" and node.args[1] and "adaptive_max_pool" in str(node.args[0].target):
        raise ValueError(f"the indices of adaptive max pooling are not supported{line}")
    keywords = {key: _plain(value) for key, value in node.kwargs.items() if key not in PLACEMENT and value is not None}
    found = [node.name, operator, _plain(node.args), keywords]
    for lacking in aten.unsupported({"nodes": [found]}):
        raise ValueError(f"its ATen operator {lacking} is not supported{line}")
    return found


def _has_tensors(node: Any) -> bool:
    return isinstance(node.meta.get("val"), torch.Tensor | tuple | list)


def _masked(node: Any, operator: str) -> bool:
    return operator == "index.Tensor" and any(each and each.meta["val"].dtype == torch.bool for each in node.args[1])


def _plain(value: Any) -> Any:
    """Return an argument as JSON."""
    if isinstance(value, torch.fx.Node):
        return {"node": value.name}
    if isinstance(value, list | tuple):
        return [*map(_plain, value)]
    if isinstance(value, complex):
        return {"real": value.real, "imag": value.imag}
    if isinstance(value, torch.dtype):
        return str(NARROW.get(value, value)).removeprefix("torch.")
    if isinstance(value, int) and not isinstance(value, bool):
        return max(-(2**31), min(value, 2**31 - 1))
    return value


def _per_sample(node: Any) -> int:
    """Return the numbers of a result for each of the two samples; 0 if it does not grow with the batch."""
    sizes = getattr(node.meta.get("val"), "shape", ())
    if node.target is ATTENTION:  # the plain kernel has a score for each key
        sizes = (*sizes[:-1], node.args[1].meta["val"].shape[-2])
    if all(isinstance(size, int) for size in sizes):
        return 0
    if any(not isinstance(size, int) and size.node.hint is None for size in sizes):
        raise ValueError(DEPENDENT.format(noted(node, LINE)))
    return int(math.prod(size if isinstance(size, int) else size.node.hint for size in sizes)) // 2
