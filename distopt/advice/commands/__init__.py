"""The two commands, which `distopt.cli` finds by name."""
