"""The commands that test and teach the protocol."""
