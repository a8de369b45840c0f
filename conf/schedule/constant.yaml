# constant learning rate
name: constant
tune: {}
