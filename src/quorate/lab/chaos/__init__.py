"""Chaos tests: inject seeded faults into a cluster of real local processes, then check the outcome.

The fault schedule (`plan`), the limit on faulty replicas (`victims`) and the checks (`judge`) are pure. `driver`
injects the faults.
"""
