"""The child process that runs a user's step for one worker. The server decides, and the child computes.

`worker.py` has a method for each message of the server, so read it first. A training needs only PyTorch.
"""
