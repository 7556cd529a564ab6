"""Mounts a volume of the file service through Linux FUSE. `mount.py` assembles the parts."""
