"""The workloads. A step is a function that starts its systems, measures them, and yields rows."""
