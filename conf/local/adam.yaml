# Adam
# @title Adam
name: adam
learning_rate: 1.0e-3  # the default of the paper and of Keras, used throughout the thesis
b1: 0.9
b2: 0.999
eps: 1.0e-8
on_pull: keep  # state of the optimizer after a pull: keep (as dist-keras does) or reset
clip_norm: null  # a gradient with a larger norm is scaled down to this one; null: none is
max_norm: null  # after a step, a unit whose incoming weights have a larger norm gets this one; null: none does
weight_decay: 0.0  # decoupled: a step also takes this times the learning rate off every parameter
coupled_decay: false  # true: weight_decay is an L2 term of the gradient, as in torch.optim.SGD and Adam
decayed: null  # the parameters that decay: matrices, which spares norms and biases, or patterns of names, such as ['*/kernel']; null: all
tune:
  learning_rate: tag(log,interval(0.0001,0.01))
  momenta:
    b1: interval(0,0.95)
  start:
    b1: 0.45
    b2: 0.98
    clip_norm: 0.5
