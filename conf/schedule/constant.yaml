# constant learning rate
# @title constant learning rate
name: constant
tune: {}
