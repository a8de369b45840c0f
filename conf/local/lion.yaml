# Lion: the sign of a mix of momentum and gradient
# @title Lion
name: lion
learning_rate: 1.0e-4  # 3 to 10 times lower than Adam's: every parameter moves by it in every step
b1: 0.9
b2: 0.99
weight_decay: 1.0e-3  # decoupled: a step also takes this times the learning rate off every parameter
on_pull: keep  # state of the optimizer after a pull: keep or reset
clip_norm: null  # a gradient with a larger norm is scaled down to this one; null: none is
max_norm: null  # after a step, a unit whose incoming weights have a larger norm gets this one; null: none does
coupled_decay: false  # true: weight_decay is an L2 term of the gradient, as in torch.optim.SGD and Adam
decayed: null  # the parameters that decay: matrices, which spares norms and biases, or patterns of names, such as ['*/kernel']; null: all
tune:
  learning_rate: tag(log,interval(1e-5,0.001))
  momenta:
    b1: interval(0,0.95)
  start:
    b1: 0.45
    clip_norm: 0.5
