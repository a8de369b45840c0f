# stochastic gradient descent
# @title SGD
name: sgd
learning_rate: 0.1  # suits the digits and MLPs; lower it for deeper models
on_pull: keep  # state of the optimizer after a pull: keep or reset
clip_norm: null  # a gradient with a larger norm is scaled down to this one; null: none is
max_norm: null  # after a step, a unit whose incoming weights have a larger norm gets this one; null: none does
weight_decay: 0.0  # decoupled: a step also takes this times the learning rate off every parameter
coupled_decay: false  # true: weight_decay is an L2 term of the gradient, as in torch.optim.SGD and Adam
decayed: null  # the parameters that decay: matrices, which spares norms and biases, or patterns of names, such as ['*/kernel']; null: all
tune:
  learning_rate: tag(log,interval(0.01,1))
  start:
    clip_norm: 1.0
