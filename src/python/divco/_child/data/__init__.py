"""The `for` of a script over its training data, at a place that checkpoints hold. `feed.py` is the entry."""
