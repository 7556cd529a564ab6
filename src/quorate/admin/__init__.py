"""Administration of a cluster, without a terminal: members, founding and renewal."""
