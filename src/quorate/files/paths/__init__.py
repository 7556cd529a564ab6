"""Files by their paths, without a mount: what `quorate files` and the file system for fsspec share."""
