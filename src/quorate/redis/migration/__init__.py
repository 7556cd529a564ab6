"""Migrates data from a Redis server into a cluster, and back.

The same code copies between clusters, Redis servers and RDB files, and verifies the copy at the end. Only a few
megabytes, or one larger key, are in memory at a time.
"""
