"""A step's updates, its optimizers and its state."""
