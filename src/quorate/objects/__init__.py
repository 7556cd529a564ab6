"""Replicated objects: Python classes whose methods run at all replicas.

What users write and hold:

- `classes`, `methods`: `@quorate.replicated` and `@quorate.reads`, and what Quorate learns of a class.
- `containers`: `quorate.Map` and `quorate.Log`.
- `surroundings`: `quorate.now()`, other objects, timers and the rest of what a method may use.
- `opened`: what `cluster.open(Account, "alice")` returns.

How values are written:

- `codec`, with `forms` for the standard library's types, `instances` and `scopes` for users' classes, and `exceptions`.
- `hints`: what annotations say about values. `keys`: which keys of a Map are equal.
- `calls`: how calls and their answers travel.

What replicas do, for `quorate.services.objects`:

- `execution` runs an operation, on the classes of `served`. `direct` is the native extension's way.
- `stored`, `rows`, `names`, `timers`: what is in the state. `migrations`: what it remembers of earlier versions.
- `format_2`: all this as older clusters do it.
"""
