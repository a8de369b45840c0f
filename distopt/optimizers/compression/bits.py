"""Small whole numbers packed into bytes."""

import math

import jax
import jax.numpy as jnp


def pack(numbers: jax.Array, bits: int) -> jax.Array:
    """Pack whole numbers in [0, 2^bits), shape (d,), into ⌈d · bits / 8⌉ bytes.

    The bytes are those of `packbits` of each number's bits, the lowest first. With that function XLA would compute a
    number again for each of its bits.
    """
    if bits == 0:
        return jnp.zeros(0, jnp.uint8)
    group = 8 // math.gcd(bits, 8)  # the fewest numbers that fill whole bytes
    groups = jnp.pad(numbers.astype(jnp.uint32), (0, -numbers.size % group)).reshape(-1, group)
    columns = [jnp.zeros(len(groups), jnp.uint32)] * (group * bits // 8)  # one for each byte of a group
    for position in range(group * bits):
        number, place = divmod(position, bits)
        byte, offset = divmod(position, 8)
        columns[byte] |= (groups[:, number] >> place & 1) << (7 - offset)
    packed = jnp.stack(columns, axis=1).astype(jnp.uint8).ravel()
    return packed[: -(-numbers.size * bits // 8)]


def unpack(packed: jax.Array, bits: int, count: int) -> jax.Array:
    """Return the `count` numbers that `pack` packed, uint32."""
    places = jnp.arange(bits, dtype=jnp.uint32)
    digits = jnp.unpackbits(packed, count=bits * count).reshape(count, bits).astype(jnp.uint32)
    return jnp.sum(digits << places, axis=1, dtype=jnp.uint32)
