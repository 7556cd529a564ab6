"""Enforces the constraints that annotations and records declare beyond their types."""
