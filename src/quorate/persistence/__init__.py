"""Storage for a replica's votes."""
