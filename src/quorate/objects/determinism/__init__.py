"""Keeps methods deterministic: checks of their source, and the agreed clocks and environment in which they run."""
