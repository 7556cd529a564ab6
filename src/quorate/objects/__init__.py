"""Replicated objects: Python classes whose methods run at all replicas.

The folders are layers. Each imports only those before it, and the three loose modules.

- `values`: type annotations, and the codecs of values.
- `validation`: the constraints that annotations declare.
- `json`: values from JSON, and JSON Schema.
- `wire`: the format of calls, answers and exceptions.
- `containers`: `quorate.Map`, `quorate.SortedMap` and `quorate.Log`.
- `determinism`: checks for non-determinism, and agreed clocks.
- `declaration`: `@quorate.replicated`, and the metadata of classes and methods.
- `code`: stored versions of the user's modules.
- `schema`: the history of each class, and conversions between its versions.
- `storage`: objects and timers as rows.
- `coordination`: lock queues, leases and deliveries.
- `proxy`: what `cluster.open(Account, "alice")` returns.
- `engine`: the service that executes calls in a replica.

`rows` is the table that all of them see, `call_context` the API inside a method, such as `quorate.now()`, and
`outdated` marks the errors of old data.
"""
