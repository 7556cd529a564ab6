"""What clients and replicas of the file service say to each other: operations, results, errors and limits."""
