# a matrix of the sample times the parameters, with the squared error
name: ./scripts/reproduce/conf/quadratics.py:Product
loss: ./scripts/reproduce/conf/quadratics.py:compute_loss
