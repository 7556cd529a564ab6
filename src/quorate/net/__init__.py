"""The transport: length-prefixed framing, mutually authenticated links, reconnection."""
