"""Laboratory workloads for the file service."""
