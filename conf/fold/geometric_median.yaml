# geometric median: the point with the smallest sum of distances to all messages
# @title geometric median
name: geometric_median
rounds: 4  # steps towards it per update, as in the reference implementation
smoothing: 1.0e-5  # distance below which a message weighs no more, as there
