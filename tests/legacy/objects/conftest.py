"""These tests run replicated classes."""

from objects.conftest import bank_of, only_needed_versions_are_used, replica_of  # noqa: F401
