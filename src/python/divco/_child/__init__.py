"""The child process that runs a user's step for one worker. The server decides, and the child computes.

Read `worker.py` first. It creates the roles that answer the server's messages, which `divco._core.messages` lists.
Those in `handlers` join several of the five parts. Each part uses only the parts below it:

    checks      the audit of equal bits, the summary of a step, and the search for the origin of a NaN
    evaluation  the user's metrics and the networks for features, for the built-in tasks
    data        the rows of a user's Dataset, their loaders, and the report on them
    training    the loop, its optimizers, the collectives of shards, the direct route, and the state of a checkpoint
    process     the fork server, the socket, the device, and PyTorch's flags

A training needs only PyTorch.
"""
