# the mean; not robust to a single Byzantine worker
# @title mean
name: mean
