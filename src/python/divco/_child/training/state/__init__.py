"""All that a training carries from step to step: how it is found, saved, loaded and undone."""
