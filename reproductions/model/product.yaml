# a matrix of the sample times the parameters, with the squared error
name: ./reproductions/quadratics.py:Product
loss: ./reproductions/quadratics.py:compute_loss
