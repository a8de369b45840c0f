"""Loss curves whose future is known, and how often the health verdicts on them are wrong."""
