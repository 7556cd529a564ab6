"""The replicas' side of the batteries: lock queues, leases and deliveries."""
