"""Assertions that several files of tests use."""

import torch


def assert_mentions(message, *words):
    """Checks that a text, or the message of an exception, has all the words."""
    missing = [word for word in words if word not in str(message)]
    assert not missing, f"expected {missing} in: {message}"


def assert_equal(found, expected):
    """Checks that tensors, or lists or dictionaries of them, have exactly the same values."""
    torch.testing.assert_close(found, expected, rtol=0, atol=0)


def assert_trained(before, after):
    """Checks that each matrix and each filter of a network has changed."""
    pairs = zip(before.named_parameters(), after.parameters())
    unchanged = [name for (name, one), other in pairs if one.dim() > 1 and torch.equal(one, other)]
    assert not unchanged, f"{unchanged} haven't changed"
