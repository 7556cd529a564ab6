"""Twins (B19; Bano et al., OPODIS 2021): two correct copies of one replica, under every network partition.

`splits` enumerates the partitions, `scenario` describes one run, `world` executes it, and `explore` runs many.
"""
