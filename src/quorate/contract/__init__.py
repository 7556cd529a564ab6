"""The contract between the core and a service: its optional hooks, and the counters and limits that both share."""
