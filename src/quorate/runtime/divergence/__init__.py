"""What a replica contributes to naming a call that has diverged or does not return, and to a repair."""
