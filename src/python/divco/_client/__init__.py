"""The code behind `divco.run`, `Sweep` and `Trial`. It runs in the user's process, and calls the program.

Read `run.py` first.
"""
