"""The file service: the Andrew benchmark, large writes and reads against their floors, and memory."""
