# synthetic objectives ½ (x − b)ᵀ H (x − b), one per worker, with a known optimum
# A batch repeats the function of its worker: batch_size=1 is enough.
name: quadratics
curvatures: [1, 2, 3, 4]  # of each function: a number > 0, or a list of one for each coordinate; null: drawn
optima: [0, 1, 2, 3]  # b of each function, likewise; null: drawn
functions: null  # how many; null: as many as are listed
dimension: null  # coordinates of x; null: as many as are listed, else 1
condition: 10.0  # drawn curvatures are log-uniform between 1 / condition and 1
spread: 1.0  # standard deviation of drawn optima
rotated: false  # true: each function has its curvatures along random axes of its own
seed: 0  # of what is drawn, whatever the seed of the run
partition: contiguous  # contiguous: in their order; iid: shuffled; or shared: every worker draws from all
