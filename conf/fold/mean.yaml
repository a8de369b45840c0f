# the mean; not robust to a single Byzantine worker
name: mean
