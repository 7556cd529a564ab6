"""What tools and client libraries ask a server about itself: INFO, CONFIG, SLOWLOG, MONITOR and their kin.

The replicas answer alike, so they cannot tell how many clients there are or how long a command took. The gateway knows
that of its own clients. It speaks of itself only, and not of other gateways.
"""
