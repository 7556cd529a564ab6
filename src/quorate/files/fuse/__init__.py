"""A volume of the file service as a folder of this machine, through Linux' FUSE. `mount.py` puts the parts together."""
