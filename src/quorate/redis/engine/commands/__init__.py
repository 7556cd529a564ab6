"""The handlers of Redis commands.

COMMAND DOCS returns the first line of a handler's docstring. All replicas must agree on it, so do not reword it.
"""
