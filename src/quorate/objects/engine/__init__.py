"""The service that the replicas run for replicated classes.

- `service` executes operations, and writes their changes to the table. `ticks` does the work that no request asks for.
- `execution` runs one operation on the classes of `class_registry`. `direct` is the native fast path.
- `active_version` holds the classes of the version in force, and switches to another. `plan` and `losses` judge that.
- `permissions` and `access` decide who may call what; `outcomes` keeps the results for idempotency keys.
- `json_calls` and `inspection` serve clients that lack the source of the classes.
"""
