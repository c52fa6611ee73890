"""The rows of a user's Dataset, and the processes that load them."""
