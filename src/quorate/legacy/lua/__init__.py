"""Redis scripts as state format 2 executes them."""
