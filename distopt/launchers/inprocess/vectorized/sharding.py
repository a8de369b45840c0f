"""A fleet on several devices: each device holds the rows of consecutive workers, and computes their windows.

Local steps need no communication. An update reads the rows of any workers, so for updates the arrays are split along an
axis of the parameters instead, as among sharded parameter servers. The servers' own arrays are always split that way.
"""

from collections.abc import Callable, Mapping
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
from jax.sharding import NamedSharding, PartitionSpec

from distopt.launchers.inprocess.vectorized.fleet import Central, Fleet
from distopt.runs.checkpoints import unpack
from distopt.training.plan.sizes import AXIS
from distopt.training.worker.devices import along, mesh_of

Function = Callable[..., Any]
ROWS, WHOLE = PartitionSpec(AXIS), PartitionSpec()


class OneDevice:
    """Where the `rows` of a fleet lie. On one device nothing needs to move."""

    count = 1

    def __init__(self, rows: int) -> None:
        self.rows = rows
        self.each = -(-rows // self.count)  # rows on a device
        # A CPU batches only cheap windows, whose padding costs less than programs of more sizes. A GPU batches any.
        self.pads_batches = jax.default_backend() == "cpu"

    def own(self, rows: jax.Array) -> jax.Array:
        """Return the places of some rows on their device, in a function of `by_rows`."""
        return rows

    def by_rows(self, function: Function, *divided: int) -> Function:
        """Return a function that each device computes on its rows of the arguments numbered `divided`."""
        return function

    def by_parameters(self, function: Function) -> Function:
        """Return a function of (numbers, fleet, central, …) that each device computes on its part of the parameters."""
        return function

    def pinned(self, function: Function) -> Function:
        """Return a function whose results lie where they are kept between calls."""
        return function

    def place(self, tree: Any) -> Any:
        """Return arrays on the devices: a `Fleet` and a `Central` split, and whole copies of anything else."""
        return tree

    def whole(self, tree: Any) -> Any:
        """Return arrays on the first device."""
        return tree

    def trimmed(self, fleet: Fleet) -> Fleet:
        """Return a fleet without the rows that fill up the last devices."""
        return fleet

    def load(self, like: Any, arrays: Mapping[str, np.ndarray]) -> Any:
        """Return the tree of a checkpoint on the devices, in memory that programs may overwrite."""
        return unpack(like, arrays)


class Sharded(OneDevice):
    """The same on `count` devices. They have equally many rows; those beyond the last worker are nobody's."""

    def __init__(self, rows: int, count: int) -> None:
        self.count, self._mesh = count, mesh_of(count)
        super().__init__(rows)

    def own(self, rows: jax.Array) -> jax.Array:
        """See `OneDevice`."""
        return jnp.where(rows < self.rows, rows % self.each, self.each)

    def by_rows(self, function: Function, *divided: int) -> Function:
        """See `OneDevice`."""

        def mapped(*arguments: Any) -> Any:
            specs = tuple(
                jax.tree.map(lambda leaf: ROWS if leaf.ndim else WHOLE, each) if i in divided else WHOLE
                for i, each in enumerate(arguments)
            )
            return jax.shard_map(function, mesh=self._mesh, in_specs=specs, out_specs=ROWS, check_vma=False)(*arguments)

        return mapped

    def by_parameters(self, function: Function) -> Function:
        """See `OneDevice`."""

        def turned(numbers: jax.Array, fleet: Fleet, *rest: Any) -> Any:
            split = jax.lax.with_sharding_constraint(fleet, jax.tree.map(self._of_parameters, fleet))
            after, *results = function(numbers, split, *rest)

            def back(original: jax.Array, given: jax.Array, new: jax.Array) -> Any:
                """Leave what an update does not change, such as the inner optimizer's state, where it is."""
                return original if new is given else jax.lax.with_sharding_constraint(new, self._of_parameters(new))

            return jax.tree.map(back, fleet, split, after), *results

        return self.pinned(turned)

    def pinned(self, function: Function) -> Function:
        """See `OneDevice`."""
        return lambda *arguments: self._laid(function(*arguments), jax.lax.with_sharding_constraint)

    def place(self, tree: Any) -> Any:
        """See `OneDevice`."""
        return self._laid(tree, jax.device_put)

    def whole(self, tree: Any) -> Any:
        """See `OneDevice`."""
        return jax.device_put(jax.device_get(tree))

    def trimmed(self, fleet: Fleet) -> Fleet:
        """See `OneDevice`."""
        if self.rows % self.count == 0:
            return fleet
        return Fleet(*jax.tree.map(lambda leaf: jax.device_get(leaf)[: self.rows], fleet))

    def load(self, like: Any, arrays: Mapping[str, np.ndarray]) -> Any:
        """See `OneDevice`."""
        return self._laid(unpack(like, arrays, on_host=True), lambda *where: jax.device_put(*where).copy())

    def _laid(self, tree: Any, put: Function) -> Any:
        def row_wise(leaf: Any) -> Any:
            if len(leaf) % self.count:
                leaf = leaf[np.arange(self.each * self.count).clip(max=self.rows - 1)]
            return put(leaf, NamedSharding(self._mesh, ROWS))

        def lay(part: Any) -> Any:
            if isinstance(part, Fleet):
                return jax.tree.map(row_wise, part)
            if isinstance(part, Central):
                return jax.tree.map(lambda leaf: put(leaf, self._of_parameters(leaf, evenly=True)), part)
            return put(part, NamedSharding(self._mesh, WHOLE))

        return jax.tree.map(lay, tree, is_leaf=lambda part: isinstance(part, Fleet | Central))

    def _of_parameters(self, leaf: Any, *, evenly: bool = False) -> NamedSharding:
        """Split an array with rows along its last axis that the devices divide. Inside a program any axis will do."""
        axes = [axis for axis in range(1, leaf.ndim) if leaf.shape[axis] >= self.count]
        dividing = [axis for axis in axes if leaf.shape[axis] % self.count == 0]
        return along(self._mesh, max(dividing if dividing or evenly else axes, default=None))
