"""Checks for non-determinism, in the source and at run time."""
