"""Deterministic simulator: a whole cluster in one thread, on virtual time, driven by one seed."""
