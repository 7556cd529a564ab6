"""Tools that test Quorate under faults and attacks. No production code imports this package.

- `adversary`: Byzantine replicas (traitors) and clients (liars), which hold real keys.
- `sim`: deterministic simulation of a whole cluster, on virtual time.
- `campaign`: long runs of many `sim` seeds, with a report.
- `classroom`: simulated lessons for people who learn PBFT.
- `small_worlds`: bounded model checking of the real core.
- `twins`: two copies of a replica under one identity.
- `attack`: clusters of real processes with Byzantine replicas.
- `chaos`: clusters of real processes under crashes, partitions and corruption.
"""
