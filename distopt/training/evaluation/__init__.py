"""Measuring the center and the replicas, and deciding whether a target is reached."""
