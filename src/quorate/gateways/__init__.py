"""Shared code of gateways, which translate other protocols into calls to a replicated service."""
