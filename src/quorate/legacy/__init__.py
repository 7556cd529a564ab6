"""What exists only for old data: the executors, sandboxes, readers and schemas of earlier state formats.

Stored batches are replayed for ever, and must give the results that were acknowledged. So nothing here changes, not
even to correct a fault. Only code that a new cluster never runs belongs here; a single condition on the format stays
where it is, with its name from `quorate.features`. Nothing is kept here for older programs or clients.

Today's code enters through a few functions, the doors, which import what they need when old data call for it.
`tests/repository/test_architecture.py` names them. The tests of this package are in `tests/legacy`.
"""
