"""ATen's recurrent layers as loops. An export would otherwise unroll them, which is slow to convert and to run."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import jax
import jax.numpy as jnp

from distopt.pytorch.aten import layers, stochastic
from distopt.tasks import Key

State = tuple[Any, ...]  # the hidden state, and of an LSTM also the cell's
Cell = Callable[[Any, Any, State], State]  # from the projections of the input and of the hidden state
DROPOUT, TRAIN = 5, 6  # the places of these arguments


def _step_lstm(of_input: Any, of_hidden: Any, state: State) -> State:
    write, forget, value, read = jnp.split(of_input + of_hidden, 4, axis=-1)
    cell = jax.nn.sigmoid(forget) * state[1] + jax.nn.sigmoid(write) * jnp.tanh(value)
    return jax.nn.sigmoid(read) * jnp.tanh(cell), cell


def _step_gru(of_input: Any, of_hidden: Any, state: State) -> State:
    reset, keep, _ = jnp.split(jax.nn.sigmoid(of_input + of_hidden), 3, axis=-1)
    value = jnp.tanh(jnp.split(of_input, 3, axis=-1)[2] + reset * jnp.split(of_hidden, 3, axis=-1)[2])
    return (value + keep * (state[0] - value),)


def _step_plain(activation: Callable[[Any], Any], of_input: Any, of_hidden: Any, state: State) -> State:
    return (activation(of_input + of_hidden),)


def _run_direction(cell: Cell, x: Any, start: State, params: Sequence[Any], has_biases: bool, is_reversed: bool) -> Any:
    """Return the last state and all hidden states of one layer in one direction; `x` has time first."""
    input_weights, hidden_weights, *others = (each.T for each in params)
    input_bias, hidden_bias, *projection = others if has_biases else (0, 0, *others)

    def step(state: State, of_input: Any) -> tuple[State, Any]:
        hidden, *rest = cell(of_input, layers.matmul(state[0], hidden_weights) + hidden_bias, state)
        hidden = layers.matmul(hidden, *projection) if projection else hidden
        new = tuple(each.astype(old.dtype) for each, old in zip((hidden, *rest), state, strict=True))
        return new, new[0]

    return jax.lax.scan(step, start, layers.matmul(x, input_weights) + input_bias, reverse=is_reversed)


def _run_layers(
    cell: Cell,
    key: Key,
    x: Any,
    start: Any,
    params: Sequence[Any],
    has_biases: bool,
    depth: int,
    dropout: float,
    train: bool,
    bidirectional: bool,
    batch_first: bool,
) -> tuple[Any, ...]:
    """Return the last layer's hidden states, and the last state of each layer and direction."""
    directions = 1 + bidirectional
    count = len(params) // (depth * directions)
    x, start = jnp.swapaxes(x, 0, int(batch_first)), start if isinstance(start, list) else [start]
    ends = []
    for layer in range(depth):
        if layer:
            x, _ = stochastic.dropout(None if key is None else jax.random.fold_in(key, layer), x, dropout, train)
        outputs = []
        for i in range(layer * directions, (layer + 1) * directions):
            own_start, own_params = tuple(each[i] for each in start), params[i * count : (i + 1) * count]
            end, hidden = _run_direction(cell, x, own_start, own_params, has_biases, bool(i % directions))
            ends.append(end)
            outputs.append(hidden)
        x = jnp.concatenate(outputs, axis=-1)
    return jnp.swapaxes(x, 0, int(batch_first)), *map(jnp.stack, zip(*ends, strict=True))


#: each takes a key first, as the random operators do
OPERATORS: dict[str, Callable[..., Any]] = {
    "lstm.input": partial(_run_layers, _step_lstm),
    "gru.input": partial(_run_layers, _step_gru),
    "rnn_tanh.input": partial(_run_layers, partial(_step_plain, jnp.tanh)),
    "rnn_relu.input": partial(_run_layers, partial(_step_plain, jax.nn.relu)),
}
