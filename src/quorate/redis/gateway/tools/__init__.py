"""Introspection and administration commands, such as INFO, CONFIG, SLOWLOG and MONITOR.

Replicas must give identical replies, so they cannot report client counts or latencies. Each gateway reports these for
its own clients only.
"""
