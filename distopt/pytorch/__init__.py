"""PyTorch's modules as tasks: converted to JAX or run eagerly, also those of Lightning and Hugging Face.

The core finds `framework`, `finishing`, `origin`, `hf` and `state_dict` by name, and then asks only a task's `Backend`.
A converted module trains without torch, so this file imports nothing.
"""
