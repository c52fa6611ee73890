"""The bundle that carries a user's code to the workers: `packing` writes it, and `bundle` opens it."""
