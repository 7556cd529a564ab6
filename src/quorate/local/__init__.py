"""Local process management: free ports, child processes that exit with their parent, and graceful shutdown."""
