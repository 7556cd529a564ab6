"""The rules that the locks of classes and of files share: the order of waiters, and the grace period of leases."""
