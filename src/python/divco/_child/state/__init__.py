"""The state of a running child: its savepoints, and its files for a checkpoint."""
