"""The file system that replicas execute. `service` is the place to start reading."""
