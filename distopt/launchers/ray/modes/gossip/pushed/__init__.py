"""Gossip in rounds across nodes: workers push their messages to their neighbours, and wait for nobody else.

They report each round to the registry in the background. A round is *complete* once all have reported it. The registry
evaluates, checkpoints and stops only at its last complete round. Workers are a little ahead of that, so they keep the
results of their recent rounds until they hear that later ones are complete.
"""
