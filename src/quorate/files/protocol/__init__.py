"""The wire protocol of the file service: operations, results, errors and limits."""
