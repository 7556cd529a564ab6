"""Converts JSON to annotated values, and describes annotations as JSON Schema."""
