"""Compression of commits: fewer bytes per exchange for any rule that sends deltas, gradients or elastic differences."""

import importlib
from collections.abc import Callable, Mapping
from typing import Any

from distopt.optimizers.compression.ef21 import momentum_of, tracked
from distopt.optimizers.compression.exchange import compressed
from distopt.optimizers.compression.replies import with_replies
from distopt.optimizers.compression.rules import Compressor, encode_by_layer
from distopt.optimizers.compression.sharding import SHARDABLE, encode_by_shard
from distopt.plugins.parts import build_part, is_own
from distopt.rules import DistributedOptimizer
from distopt.rules.layout import NO_LAYOUT, Layout
from distopt.settings import require_number
from distopt.system.signatures import read_signature

__all__ = ["Compressor", "apply", "build", "compressed", "encodes", "plain", "summable", "warned", "within"]


WRAPPERS = ("ef21", "ef21_sgdm", "both")  # that contain other methods
GROWING = "unbiased=true: errors would grow from exchange to exchange; set it to false"


def apply(
    optimizer: DistributedOptimizer, settings: Mapping[str, Any], layout: Layout = NO_LAYOUT, shards: int = 1
) -> DistributedOptimizer:
    """Return an optimizer whose commits are compressed; with `name=none` the optimizer itself.

    Args:
        optimizer: any that sets `WorkerRule.sends`.
        settings: of the configuration group `compression`: `name` (`none`: no compression), `error_feedback` and the
            method's own. `ef21` and `ef21_sgdm` have the settings of a method as `encoder`; `both` has those of the
            group as `commits`, and those of a method as `replies`.
        layout: of the model's parameters.
        shards: servers that each get and send codes of their own; see `find_unshardable`.

    Raises:
        ValueError: invalid settings, or an optimizer whose commits cannot be compressed.
    """
    name = settings["name"]
    if name == "none":
        return optimizer
    if name in ("ef21", "ef21_sgdm"):
        method = within(settings, "encoder", layout)
        return warned(tracked(optimizer, method, momentum_of(settings)), method)
    if name == "both":
        commits = _settings(settings, "commits")
        replies = None if _settings(settings, "replies")["name"] == "none" else within(settings, "replies", layout)
        inner = apply(optimizer, commits, layout, shards)
        return inner if replies is None else warned(with_replies(inner, encode_by_shard(replies, shards)), replies)
    if settings.get("unbiased") and optimizer.worker.sends in ("elastic", "difference"):
        raise ValueError(GROWING)  # what a message leaves out stays in the distance that the next one encodes
    method, feedback = plain(settings)
    return compressed(optimizer, encode_by_shard(encode_by_layer(method, layout), shards), feedback)


def plain(settings: Mapping[str, Any]) -> tuple[Compressor, float]:
    """Return a method that wraps no other, and its share of error feedback; raises ValueError."""
    feedback: Any = settings.get("error_feedback")
    if not isinstance(feedback, bool):
        try:
            require_number("error_feedback", feedback, most=1)
        except ValueError:
            raise ValueError(f"error_feedback={feedback} must be true or false, or a share > 0 and <= 1") from None
    return build(settings), feedback


def summable(settings: Mapping[str, Any]) -> bool:
    """Return whether settings, as for `apply`, give codes that all-reduce can sum."""
    return settings["name"] not in ("none", *WRAPPERS) and build(settings).summable


def quantizes(settings: Mapping[str, Any]) -> bool:
    """Return whether settings, as for `apply`, give codes whose sum can be quantized again."""
    return settings["name"] not in ("none", *WRAPPERS) and build(settings).quantizes


def encodes(settings: Mapping[str, Any]) -> bool:
    """Return whether settings, as for `apply`, let commits travel encoded."""
    return bool(_select_commits(settings)["name"] != "none")


def build_for_commits(settings: Mapping[str, Any], layout: Layout, shards: int) -> Compressor:
    """Return the method with which `apply` encodes the commits to sharded servers."""
    return encode_by_shard(encode_by_layer(build(_select_commits(settings)), layout), shards)


def find_unshardable(settings: Mapping[str, Any]) -> str | None:
    """Return the name of a method in settings, as for `apply`, that cannot encode each shard's part by itself."""
    methods = [settings.get("commits"), settings.get("replies")] if settings["name"] == "both" else [settings]
    names = (str(method.get("name") if isinstance(method, Mapping) else method) for method in methods)
    return next((name for name in names if name not in ("none", *SHARDABLE)), None)


def _select_commits(settings: Mapping[str, Any]) -> Mapping[str, Any]:
    return _settings(settings, "commits") if settings["name"] == "both" else settings


def _settings(settings: Mapping[str, Any], key: str) -> Mapping[str, Any]:
    """Return the settings of a method that another one contains."""
    found = settings.get(key)
    if not isinstance(found, Mapping) or "name" not in found:
        raise ValueError(f"{key}={found} must have the name of a compression, such as {{name: sign}}")
    return found


def within(settings: Mapping[str, Any], key: str, layout: Layout = NO_LAYOUT) -> Compressor:
    """Build the method that encodes differences to what the other side knows, and so meets its own errors again.

    Raises:
        ValueError: as `build`, or a method whose errors are larger than what it encodes.
    """
    found = _settings(settings, key)
    if found.get("unbiased"):
        raise ValueError(f"{key}.{GROWING}")
    try:
        return encode_by_layer(build(found), layout)
    except ValueError as error:
        raise ValueError(f"{key}: {error}") from None


def warned(optimizer: DistributedOptimizer, method: Compressor, feedback: float = True) -> DistributedOptimizer:
    """Return an optimizer that also warns of a method whose errors come back, as they do with error feedback."""
    return optimizer._replace(
        warnings=lambda n, window: optimizer.warnings(n, window) + method.warnings(bool(feedback))
    )


def build(settings: Mapping[str, Any]) -> Compressor:
    """Build the method of compression that settings describe: the user's, or `NAME.NAME` of this package.

    Raises:
        ValueError: no such method, or settings that are unknown to it, missing or refused.
    """
    if is_own(settings):
        own: Compressor = build_part("compression", settings, Compressor)
        return own
    name = settings["name"]
    arguments = {key: value for key, value in settings.items() if key not in ("name", "error_feedback")}
    try:
        make: Callable[..., Compressor] = getattr(
            importlib.import_module(f"distopt.optimizers.compression.{name}"), name
        )
    except ModuleNotFoundError, AttributeError:
        raise ValueError(f"name={name}: no such method; see `distopt list compression`") from None
    try:
        read_signature(make).bind(**arguments)
    except TypeError as error:
        raise ValueError(str(error)) from None
    return make(**arguments)
