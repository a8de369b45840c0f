"""What refuses an experiment, or warns of it, before it trains."""
