"""The client's side: what `cluster.open` returns."""
