# a synthetic rating matrix with a given spectrum, whose best low-rank approximation is known
name: matrix
rows: 40
columns: 30
spectrum: [8, 4, 2, 1]  # singular values, all others are 0
seed: 0  # of the singular vectors, whatever the seed of the run
partition: contiguous  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the rows of workers more uneven
