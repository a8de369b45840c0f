"""Training speed on one GPU, of distopt and of PyTorch scripts for the same work; see `__main__`."""
