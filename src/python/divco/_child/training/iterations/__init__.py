"""A method with @divco.iteration: each shard is a process, and runs it as it is written."""
