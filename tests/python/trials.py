"""Reads the results of a sweep."""

import tempfile

import divco


def list_trials(sweep):
    """Returns all trials in their order, with one start of the program. Each `sweep[index]` would need its own."""
    trials = [divco.Trial(sweep, status) for status in sweep._get()["status"]["trials"]]
    return sorted(trials, key=lambda trial: trial.index)


def load_exported(trial, *modules, at_step=None, **networks):
    """Loads a trial's weights into modules, through a new export."""
    with tempfile.TemporaryDirectory() as folder:
        trial.export(folder, at_step=at_step)
        divco.load_export(folder, *modules, **networks)
