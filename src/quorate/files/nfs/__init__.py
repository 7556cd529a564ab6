"""The NFS gateway: NFSv3 and MOUNT (RFC 1813) on one TCP port. It is a cluster client that runs next to its user."""
