"""Objects, timers and indexes as rows of the state, and their migration when they are loaded."""
