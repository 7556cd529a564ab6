"""The service that the replicas run for replicated classes.

- `service` executes operations, and writes their changes to the table.
- `active_version` holds the classes of the version in force, and switches to another.
- `ticks` does the work that no request asks for: timers, expiry and garbage collection.
"""
