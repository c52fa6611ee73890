"""The state that a step declares in `per_shard` and `replicated`, or returns from `get_extra_state`."""
