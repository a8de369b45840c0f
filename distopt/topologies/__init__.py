"""Topologies: which workers exchange with which others, where no server is between them. No JAX."""

from collections.abc import Callable, Mapping
from typing import Any

from distopt.errors import ConfigError
from distopt.settings import require_whole
from distopt.system.signatures import read_signature
from distopt.topologies.graphs import GRAPHS, from_edges, torus_grid
from distopt.topologies.topology import Topology

__all__ = ["GRAPHS", "MOST", "NONE", "Topology", "build", "from_edges", "torus_grid"]

NONE = "none"  # workers exchange with the server alone
MOST = 4096  # workers; weights are n × n


def build(
    settings: Mapping[str, Any], workers: int, seed: int, factory: Callable[..., Topology] | None = None
) -> Topology | None:
    """Build the topology that the configuration group `topology` describes; None where there is none.

    Args:
        settings: `name`, and the topology's own settings.
        workers: n.
        seed: of what is drawn.
        factory: in place of the packaged one of that name.

    Raises:
        ConfigError: unknown name; settings that are unknown to it, missing or refused; n that does not suit it.
    """
    name = str(settings.get("name"))
    if name == NONE:
        return None
    if (make := factory or GRAPHS.get(name)) is None:
        raise ConfigError(f"topology.name={name}: no such topology; choose from {NONE}, {', '.join(GRAPHS)}")
    arguments = {key: value for key, value in settings.items() if key != "name"}
    given = {"workers": workers, "seed": seed}
    arguments |= {key: given[key] for key in given.keys() & read_signature(make).parameters.keys()}
    try:
        if workers == 1:
            raise ValueError("one worker has no neighbours; set workers >= 2")
        require_whole("workers", workers)
        if workers > MOST:
            raise ValueError(f"at most {MOST} workers have a topology")
        require_whole("seed", seed, least=0)
        read_signature(make).bind(**arguments)
        return make(**arguments)
    except (TypeError, ValueError) as error:
        raise ConfigError(f"topology={name} workers={workers}: {error}") from None
