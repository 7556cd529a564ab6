"""Addresses, sizes, durations and counts, as people type and read them."""
