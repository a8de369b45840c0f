# PyTorch's CNN for MNIST
name: ./reproductions/networks.py:build_cnn
