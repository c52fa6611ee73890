"""Reads the results of a sweep."""

import divco


def list_trials(sweep):
    """Returns all trials in their order, with one start of the program. Each `sweep[index]` would need its own."""
    trials = [divco.Trial(sweep, status) for status in sweep._get()["status"]["trials"]]
    return sorted(trials, key=lambda trial: trial.index)
