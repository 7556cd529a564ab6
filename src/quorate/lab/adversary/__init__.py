"""Byzantine replicas (traitors) and clients (liars): correct ones with real keys, whose messages are rewritten.

Nothing of what is shipped to run a cluster imports this package; the simulator does, and a cluster that is started
for attacks. Strategies are found by name in `registry`.
"""
