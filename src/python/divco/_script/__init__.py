"""Turns the function `main` of a training script into a step with an iteration."""
