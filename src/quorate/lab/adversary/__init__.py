"""Byzantine replicas (traitors) and clients (liars): correct nodes with real keys, whose messages are rewritten.

Only the simulator and lab clusters use this package; production code never imports it. `registry` looks up strategies
by name.
"""
