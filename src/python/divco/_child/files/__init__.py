"""Keeps the extra calls and the repeated setups of a training out of the user's files."""
