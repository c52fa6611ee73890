"""The file through which the server follows a request, and ends it early: see StepSpan.cs."""

import os


def must_end(span_file: int) -> bool:
    return os.pread(span_file, 1, 0) == b"\1"


def note_step(span_file: int, shard: int, completed: int) -> None:
    os.pwrite(span_file, completed.to_bytes(4, "little"), 4 * (1 + shard))
