"""The NFS gateway: version 3 and MOUNT (RFC 1813) on one TCP port. It is a client of the cluster, beside its user."""
