"""Cluster administration, independent of the command line: reconfiguration, founding and renewal."""
