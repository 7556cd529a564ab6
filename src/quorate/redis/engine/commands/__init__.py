"""The handlers of Redis commands."""
