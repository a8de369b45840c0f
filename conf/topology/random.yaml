# connected Erdős–Rényi random graph
# @title random graph
name: random
probability: null  # that two workers are neighbours; null: 2 ln(n) / n, at which most graphs are connected
