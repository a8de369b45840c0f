"""Compression for sharded servers: each shard's part of a message has a code of its own.

A shard then runs the rules of a single server on its part, and needs nothing of the others, such as their largest
magnitude. With int8, an array that is cut by a border between shards has a scale on each side.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.compression.rules import Code, Compressor, Memory
from distopt.rules import Params
from distopt.rules.parts import cut_leaves, divide, join_leaves

SHARDABLE = ("int8", "bf16")  # they round each number by itself, and have no memory


class ShardCodes(NamedTuple):
    """The code of a whole tree."""

    by_rank: tuple[Code, ...]


def encode_by_shard(method: Compressor, shards: int) -> Compressor:
    """Return the method that encodes the part of each shard by itself."""
    if shards == 1:
        return method

    def cut_all(tree: Params) -> list[Params]:
        return [cut_leaves(tree, part) for part in divide(tree, shards)]

    def encode(z: Params, memory: Memory, key: jax.Array) -> tuple[Code, Memory]:
        return ShardCodes(tuple(method.encode(part, memory, key)[0] for part in cut_all(z))), memory

    def decode(code: ShardCodes, like: Params) -> Params:
        like_parts = cut_all(jax.tree.map(jnp.zeros_like, like))
        return join_leaves([*map(method.decode, code.by_rank, like_parts, strict=True)], like, jnp.concatenate)

    return method._replace(encode=encode, decode=decode)
