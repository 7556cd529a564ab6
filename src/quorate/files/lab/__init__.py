"""The file service in the laboratory."""
