"""The child as a process: its start, its socket, its device, and PyTorch's global settings."""
