# SparseLoCo: chunked top-k with 2-bit quantization; for diloco without momentum
# @title SparseLoCo
name: sparse_loco
chunk: 4096  # numbers that share a choice
count: 64  # of each chunk
error_feedback: 0.95  # this share of what is left out is added to the next commit
