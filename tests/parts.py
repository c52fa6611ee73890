"""Divides the test classes among machines, for `tests/run --part`."""

import zlib


def is_in_part(test_class, part):
    """Returns True if a part, such as "2/6", has a class. That depends only on the name, so all machines agree."""
    number, count = map(int, part.split("/"))
    return zlib.crc32(test_class.encode()) % count == number - 1
