"""Path-based file access without a mount, shared by `quorate files` and the fsspec file system."""
