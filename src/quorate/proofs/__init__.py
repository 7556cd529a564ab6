"""Proofs that outsiders can check with public keys: receipts of operations, and evidence against replicas."""
