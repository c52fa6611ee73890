"""Turns the function `main` of a training script into a module that a worker can train."""
