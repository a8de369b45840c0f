"""Where a run is in its learning-rate schedule. No JAX: cluster models read it."""
