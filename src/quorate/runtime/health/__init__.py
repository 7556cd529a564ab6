"""A replica's health checks and reports."""
