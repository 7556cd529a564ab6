"""The folders of replicas and clients, and the files in them."""
