"""Trains a LightningModule as a loop, with Lightning's own Trainer. docs/lightning.md is the guide.

Nothing here imports Lightning by name: the user's module shows which of its two packages it belongs to.
"""
