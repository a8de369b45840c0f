"""The packaged benchmark: its baselines, their controls, and its page."""
