# top-k sparsification: the k entries of largest magnitude and their indices
# @title top-{count} | top-k {share%} | top-k
name: topk
share: 0.01  # k / d; usual values are 0.001 to 0.1
count: null  # k; overrides `share`
error_feedback: true  # otherwise most numbers are never sent
