"""The state of a loop outside its weights and optimizers, as JSON and tensors."""
