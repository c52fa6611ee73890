"""`python -m divco` is the command `divco`, for environments that aren't on the path."""

from divco._program import main

main()
