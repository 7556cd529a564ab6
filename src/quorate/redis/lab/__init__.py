"""The workloads with which `quorate sim`, `attack` and `chaos` test Redis."""
