# PyTorch's CNN for MNIST
name: ./scripts/reproduce/conf/networks.py:build_cnn
