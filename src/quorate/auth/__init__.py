"""Authentication: keys, signatures and MACs."""
