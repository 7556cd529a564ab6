"""What a replica knows and reports about its own health."""
