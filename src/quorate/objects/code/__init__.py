"""Keeps and imports the versions of a user's modules."""
