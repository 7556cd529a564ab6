"""Large values, stored in pages."""
