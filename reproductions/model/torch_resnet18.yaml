# PyTorch's ResNet-18 for CIFAR-10
name: ./reproductions/networks.py:build_resnet18
