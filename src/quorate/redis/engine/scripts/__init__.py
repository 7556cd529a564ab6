"""Compiles and runs Lua scripts."""
