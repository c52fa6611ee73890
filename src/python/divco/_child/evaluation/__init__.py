"""Samples and metrics of checkpoints."""
