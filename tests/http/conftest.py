"""These tests run clusters of real processes."""

from end_to_end.conftest import callers, helpers, shared_cluster, start_cluster  # noqa: F401
