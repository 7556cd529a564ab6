"""Serves replicated classes over HTTP and JSON. It needs the extra `quorate[http]`."""

from quorate.http.gateway import Gateway

__all__ = ["Gateway"]
