"""The code behind `divco.run`, `Sweep` and `Trial`. It runs in the user's process, and calls the program.

Read `run.py` first. Only the step in `own_networks.py`, with its `calls.py`, also runs in a child.
"""
