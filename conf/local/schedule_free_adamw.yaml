# schedule-free AdamW: the average of all points is evaluated; for optimizers that take steps at the server
# @title schedule-free AdamW
name: schedule_free_adamw
learning_rate: 2.5e-3
b1: 0.9  # share of the average in the point at which gradients are taken
b2: 0.999
eps: 1.0e-8
warmup: 0  # steps in which the learning rate grows
weight_decay: 0.0  # decoupled: a step also takes this times the learning rate off every parameter
on_pull: keep  # the state goes with the parameters, and is never reset
clip_norm: null  # a gradient with a larger norm is scaled down to this one; null: none is
max_norm: null  # must stay null: what moves the parameters alone would tear them from their average
coupled_decay: false  # true: weight_decay is an L2 term of the gradient, as in torch.optim.SGD and Adam
decayed: null  # the parameters that decay: matrices, which spares norms and biases, or patterns of names, such as ['*/kernel']; null: all
tune:
  learning_rate: tag(log,interval(0.00025,0.025))
  momenta:
    b1: interval(0.5,0.95)
  start:
    b1: 0.7
    b2: 0.98
    clip_norm: 0.5
