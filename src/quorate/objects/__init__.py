"""Replicated objects: Python classes whose methods run at all replicas.

The user's interface:

- `classes`, `methods`: `@quorate.replicated`, `@quorate.reads`, and class metadata.
- `containers`: `quorate.Map` and `quorate.Log`.
- `surroundings`: the API available inside a method, such as `quorate.now()`, other objects and timers.
- `opened`: the proxies that `cluster.open(Account, "alice")` returns.

Serialization:

- `values`: the codec, type annotations, and equality of Map keys.
- `calls`, `exceptions`: the wire format of calls, answers and exceptions.

The replica's side:

- `engine`: the service, with its active version and its ticks.
- `execution` runs an operation on the classes of `served`. `direct` is the native fast path.
- `stored`, `rows`, `names`, `timers`: the layout of the state.
- `code`: stored code versions. `evolution`: migrations between them. `checks`: determinism checks.
"""
