# PyTorch's multilayer perceptron
name: ./scripts/reproduce/conf/networks.py:build_mlp
sizes: [784, 10]  # of inputs, hidden layers and outputs
