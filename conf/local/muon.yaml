# Muon: orthogonalized momentum for matrices, AdamW for embeddings, head and vectors
# @title Muon
name: muon
learning_rate: 0.02  # of matrices
momentum: 0.95
rms: null  # null: a step's length follows outputs / inputs; 0.2: it has about the root mean square of AdamW's
adam_learning_rate: 1.0e-3  # of everything else
b1: 0.9
b2: 0.999
eps: 1.0e-8
adam: null  # patterns of the names of matrices that AdamW takes; null: all but those of hidden layers
stacked: []  # patterns of arrays whose first axis counts separate matrices, such as heads; scanned layers and experts need none
weight_decay: 0.0  # decoupled: a step also takes this times the learning rate off every parameter
on_pull: keep  # state of the optimizer after a pull: keep or reset
clip_norm: null  # a gradient with a larger norm is scaled down to this one; null: none is
max_norm: null  # after a step, a unit whose incoming weights have a larger norm gets this one; null: none does
coupled_decay: false  # true: weight_decay is an L2 term of the gradient, as in torch.optim.SGD and Adam
decayed: null  # the parameters that decay: matrices, which spares norms and biases, or patterns of names, such as ['*/kernel']; null: all
tune:
  learning_rate: tag(log,interval(0.002,0.2))
  adam_learning_rate: tag(log,interval(0.0001,0.01))
  momenta:
    momentum: interval(0,0.95)
  start:
    momentum: 0.45
    clip_norm: 0.5
