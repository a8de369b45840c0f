# one-peer exponential graph: one of k + 1, k + 2, k + 4, ... per round; directed
# @title one-peer exponential graph
name: one_peer
