"""A loop, its optimizers and its state."""
