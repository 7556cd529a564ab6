"""Moves the data of a Redis server into a cluster, and back.

A place is a cluster, a Redis server, or an RDB file. What is read from one is written to another with the same code,
and is compared in the end. Whatever the size of the data, only a few megabytes of it are in memory at a time,
or one larger key.
"""
