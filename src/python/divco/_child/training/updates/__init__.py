"""Methods with @divco.update: the shards of a worker take turns on one model."""
