"""Migrations and conversions between versions of a class."""
