"""A Hugging Face model that runs eagerly. Nothing is cached: every process that computes loads it with transformers."""

import warnings
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import transformers

from distopt.errors import ConfigError
from distopt.pytorch.conversion import convert_module
from distopt.pytorch.converted import Converted, Inputs, Mode, Placement
from distopt.pytorch.executor import Executor
from distopt.pytorch.hf import loading
from distopt.pytorch.records import DataSignature
from distopt.records import Kind
from distopt.tasks.backend import Arrays


class _Renamed:
    """An executor whose arrays have the names of `loading.plain`."""

    def __init__(self, executor: Executor, names: Mapping[str, str]) -> None:
        self._executor, self._names = executor, names
        self.warnings = executor.warnings

    def forward(self, mode: Mode, inputs: Inputs, *, keep: bool = False) -> tuple[Any, Arrays, int]:
        outputs, state, ticket = self._executor.forward(mode, self._rename_inputs(inputs), keep=keep)
        return outputs, _make_plain(state), ticket

    def backward(self, ticket: Any, inputs: Inputs, cotangent: Any) -> Arrays:
        return _make_plain(self._executor.backward(ticket, self._rename_inputs(inputs), cotangent))

    def _rename_inputs(self, inputs: Inputs) -> Inputs:
        return inputs._replace(params=_rename(inputs.params, self._names), state=_rename(inputs.state, self._names))


def prepare(
    settings: Mapping[str, Any], shape: tuple[int, ...], classes: int, kind: Kind, room: tuple[str, ...]
) -> tuple[Converted, Arrays]:
    """Return a pinned model for some data, and the arrays that it starts from; raises ConfigError."""
    fresh: list[str] = []

    def load_module() -> Any:
        with _quiet():
            module, fresh[:], _ = loading.model(settings, classes, kind)
        return module

    try:
        config = loading.config(settings)
        tokens, call = loading.vocabulary(config), loading.call(config, kind)
        converted = convert_module(load_module, DataSignature(shape, classes, kind), call, tokens, "eager", room)
    except ValueError as error:
        raise ConfigError(f"model.id={settings['id']}: {error}") from None
    assert converted.initial is not None
    first = converted.initial(0)
    names = {loading.plain(name): name for name in (*converted.frozen, *first)}

    def load(frozen: Arrays, threads: int, placement: Placement | None = None, *, is_strict: bool = True) -> _Renamed:
        assert converted.load is not None
        return _Renamed(converted.load(_rename(frozen, names), threads, placement, is_strict=is_strict), names)

    record = loading.rename_arrays(converted.module, fresh)
    return Converted(record, _make_plain(converted.frozen), load=load), _make_plain(first)


def _rename(arrays: Arrays, names: Mapping[str, str]) -> Arrays:
    return {names[name]: array for name, array in arrays.items()}


def _make_plain(arrays: Arrays) -> Arrays:
    return {loading.plain(name): array for name, array in arrays.items()}


@contextmanager
def _quiet() -> Iterator[None]:
    verbosity = transformers.logging.get_verbosity()
    transformers.logging.set_verbosity_error()
    try:
        with warnings.catch_warnings(action="ignore"):
            yield
    finally:
        transformers.logging.set_verbosity(verbosity)
