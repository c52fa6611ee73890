"""The roles whose messages need several parts of the child. `worker.py` creates them."""
