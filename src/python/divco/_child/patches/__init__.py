"""Our changes to PyTorch's own classes and operators. Each file says why, and each change ends with its context."""
