"""Runs one step after the other: each takes its batch from the data, calls the loop, and validates if that's due."""
