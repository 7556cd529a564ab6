"""The Redis service: its engine, its gateway, the RDB format, and import and export."""
