"""The sums and collectives between shards."""
