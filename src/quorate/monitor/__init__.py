"""Monitoring: cluster health, diagnoses and remedies, derived from the replicas' reports."""
