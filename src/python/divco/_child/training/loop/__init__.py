"""One step of a loop: each shard is a process, and runs the body as it is written."""
