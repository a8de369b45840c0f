# PyTorch's ResNet-18 for CIFAR-10
name: ./scripts/reproduce/conf/networks.py:build_resnet18
