# one-peer exponential graph: one of k + 1, k + 2, k + 4, ... per round; directed
name: one_peer
