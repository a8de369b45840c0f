# PowerSGD: a low-rank approximation of every matrix
# @title PowerSGD rank {rank} | PowerSGD
name: powersgd
rank: 4  # as in the paper's language models; 2 for its image models
error_feedback: true  # otherwise a commit of full rank loses most of its content
