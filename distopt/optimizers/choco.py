"""CHOCO-SGD: workers send compressed differences, from which their neighbours keep an estimate of where they are.

    averaging last (`paper`):   h = θᵏ + uᵏ
                                qᵏ = C(h − θ̂ᵏ)
                                θ̂ʲ ← θ̂ʲ + qʲ for all j
                                θᵏ ← h + γ Σⱼ Wₖⱼ (θ̂ʲ − θ̂ᵏ)
    averaging first (`code`):   θᵏ ← θᵏ + uᵏ + γ Σⱼ Wₖⱼ (θ̂ʲ − θ̂ᵏ)
                                qᵏ = C(θᵏ − θ̂ᵏ)
                                θ̂ʲ ← θ̂ʲ + qʲ for all j

C is the `encoder`, a method of compression; what it leaves out stays in θᵏ − θ̂ᵏ and travels later, so no other error
feedback is needed. A worker keeps two vectors, θ̂ᵏ and sᵏ = Σⱼ Wₖⱼ θ̂ʲ. γ must be the smaller, the more C leaves out.

With an exact C and γ = 1 `paper` is `dpsgd` in the order `atc`, and `code` is that in the order `cta`: a comparison
with `dpsgd` should take the same order.

W must be symmetric and the same in each round. A finished worker's last estimate stays in its neighbours' s, and goes
on pulling them towards it.

Family: decentralized.
Use: Gossip over links with little bandwidth.
Source: A. Koloskova, S. U. Stich, M. Jaggi, "Decentralized Stochastic Optimization and Gossip Algorithms with
Compressed Communication", 2019 (arXiv:1902.00340); the order `code` as in their repository epfml/ChocoSGD.
Differences: the authors' estimates begin at 0 for deep networks; here, as in their convex code, at the initial
parameters. As their code reads, it overlaps the exchange with the next gradient; here a worker waits for it.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers import compression
from distopt.optimizers.compression import Compressor
from distopt.optimizers.parts import graphs, in_rounds, weighted
from distopt.rules import DistributedOptimizer, Message, Params, Reply, State, Window, WorkerRule
from distopt.rules.layout import NO_LAYOUT, Layout
from distopt.settings import require_choice, require_number

EXACT = Compressor(lambda z, memory, key: (z, memory), lambda code, like: code)
PAPER, CODE = "paper", "code"


class Estimates(NamedTuple):
    """State of a worker."""

    own: Params  # θ̂ᵏ, which its neighbours keep as well
    mixed: Params  # sᵏ = Σⱼ Wₖⱼ θ̂ʲ
    memory: Any  # of the encoder


class Heard(NamedTuple):
    """A reply: the messages as they are, because decoding takes the shapes of the parameters."""

    codes: Message  # leading axis D, the worker's own first
    weights: jax.Array  # shape (D,)


def choco(
    *, gamma: float, order: str, encoder: Mapping[str, Any], parameter_layout: Layout = NO_LAYOUT
) -> DistributedOptimizer:
    """Build CHOCO-SGD.

    Args:
        gamma: γ ≥ 0, the step towards the neighbours.
        order: `paper` or `code`.
        encoder: C, a method of the group `compression` with its settings; `{name: none}` sends all.
        parameter_layout: of the model.
    """
    require_number("gamma", gamma, positive=False)
    late = require_choice("order", order, {PAPER: True, CODE: False})
    exact = isinstance(encoder, Mapping) and encoder.get("name") == "none"
    method = EXACT if exact else compression.within({"encoder": encoder}, "encoder", parameter_layout)

    def nearer(params: Params, state: Estimates) -> Params:
        return jax.tree.map(lambda p, s, own: p + gamma * (s - own), params, state.mixed, state.own)

    def init(params: Params) -> Estimates:
        return Estimates(params, params, method.init(params, jax.random.key(0)))

    def commit(window: Window, state: Estimates) -> tuple[Message, State]:
        params = window.end if late else nearer(window.end, state)
        difference = jax.tree.map(jnp.subtract, params, state.own)
        code, memory = method.encode(difference, state.memory, window.key)
        return code, state._replace(memory=memory)

    def adopt(reply: Reply, window: Window, state: Estimates) -> tuple[Params, State]:
        heard = jax.vmap(lambda code: method.decode(code, window.end))(reply.codes)
        own = jax.tree.map(lambda before, gained: before + gained[0], state.own, heard)
        mixed = jax.tree.map(jnp.add, state.mixed, weighted(heard, reply.weights))
        after = state._replace(own=own, mixed=mixed)
        return nearer(window.end, after if late else state), after

    worker = WorkerRule(commit, adopt, init, sends="encoded")
    rules = in_rounds(worker, Heard, needs=graphs.constant, decode=method.decode)
    return compression.warned(rules._replace(after_loss="its neighbours keep their last estimate of it"), method)
