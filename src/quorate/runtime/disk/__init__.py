"""What a replica writes to disk, and what it reads at a start."""
