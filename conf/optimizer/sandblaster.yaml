# Sandblaster L-BFGS: a batch method; free workers take portions of every pass, then copies of the slowest portions
# @title Sandblaster L-BFGS
name: sandblaster
window: null  # batches per portion; null: so many that the portions cover the training set
portions: 15  # per pass; the paper uses many more than workers
memory: 10  # pairs of steps and gradient differences; the usual value
sufficient_decrease: 1.0e-4  # the usual constants of the Wolfe conditions for quasi-Newton directions
curvature: 0.9
trials: 20  # most steps of a line search, each a pass over the data; more than two or three are rare
tune:
  memory: tag(log,interval(3,30))
  unsearched:
    window: follows from the size of the data set
    portions: only divides the work of a pass
    sufficient_decrease: a constant of the line search
    curvature: a constant of the line search
    trials: a constant of the line search
