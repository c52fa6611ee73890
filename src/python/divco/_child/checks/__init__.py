"""The audit of equal bits, the search for a NaN's cause, and the warnings about a step."""
