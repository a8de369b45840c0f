# RMSProp
# @title RMSProp
name: rmsprop
learning_rate: 1.0e-3
decay: 0.9  # PyTorch's alpha, which is 0.99 by default
eps: 1.0e-8
eps_in_sqrt: true  # divide by sqrt(v + eps), as optax does, where 1e-8 acts like PyTorch's 1e-4; false: by sqrt(v) + eps, as PyTorch does
on_pull: keep  # state of the optimizer after a pull: keep or reset
clip_norm: null  # a gradient with a larger norm is scaled down to this one; null: none is
max_norm: null  # after a step, a unit whose incoming weights have a larger norm gets this one; null: none does
weight_decay: 0.0  # decoupled: a step also takes this times the learning rate off every parameter
coupled_decay: false  # true: weight_decay is an L2 term of the gradient, as in torch.optim.SGD and Adam
decayed: null  # the parameters that decay: matrices, which spares norms and biases, or patterns of names, such as ['*/kernel']; null: all
tune:
  learning_rate: tag(log,interval(0.0001,0.01))
  start:
    clip_norm: 0.5
