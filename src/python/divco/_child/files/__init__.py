"""Keeps the user's files as one run of their script would leave them. Start at `trial_files.py`."""
