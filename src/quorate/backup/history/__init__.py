"""Incremental backups: collecting decided batches, and replaying them (docs/operations/history.md)."""
