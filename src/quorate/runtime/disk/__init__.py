"""A replica's persistence, and its loading at startup."""
