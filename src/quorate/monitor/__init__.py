"""Monitoring: what the replicas' reports say about a cluster's health, what is wrong, and what to do about it."""
