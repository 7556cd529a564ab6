"""Replica-side diagnostics for calls that diverge or hang, and the data that a repair needs."""
