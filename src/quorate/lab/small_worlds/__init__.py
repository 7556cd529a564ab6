"""Bounded model checking: explores every run of the real core within stated bounds.

`bounds`    the size of the model: requests, views, digests and Byzantine replicas
`cluster`   real replicas under symbolic authentication
`copying`   exact copies of a replica, and its state as a value
`forgetting`  state reduction: drops what redelivery can rebuild
`alphabet`  messages as bits, so that a set of in-flight messages is one integer
`traitor`   every message that Byzantine replicas can send
`behaviour` one replica: its states and the deliveries that lead from one to the next, found by running the core
`properties`  what must hold between any two correct replicas
`search`    all replicas together: breadth first, until no state is left
`narration` the shortest counterexample, explained and replayed on fresh replicas

docs/internals/small-worlds.md says why the reductions lose nothing, and what was run.
"""
