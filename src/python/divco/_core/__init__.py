"""What the public modules, the client and the child share. It imports none of them."""
