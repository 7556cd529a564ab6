"""Replicated classes as state formats 1 and 2 execute them.

A cluster keeps its format until `quorate upgrade` raises it, and until then its replicas may run different versions of
Quorate. So this package must give the very results and rows that it always gave, faults included.
"""
