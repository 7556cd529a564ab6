"""`@quorate.replicated`, and what it learns from a class: its fields, methods, checks and migrations."""
