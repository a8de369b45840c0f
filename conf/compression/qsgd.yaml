# QSGD: unbiased stochastic quantization, per bucket
# @title QSGD with {levels} levels | QSGD
name: qsgd
levels: 7  # 4 bits per number; 1, 3, 127: 2, 3, 8 bits
bucket: 128  # numbers that share a norm, as in GRACE; smaller buckets have smaller errors
error_feedback: false  # as in the paper: QSGD is unbiased and needs none, and few levels are too coarse for it
