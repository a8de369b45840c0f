"""A Ray cluster as the place of the simulated runs of sweeps and tunings; see `distopt.runner.executor`."""
