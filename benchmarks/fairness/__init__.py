"""How much clients delay each other: `python -m benchmarks.fairness`."""
