"""The one exception of this package."""


class GeneralsError(ValueError):
    """Invalid or oversized parameters. The message says what is wrong and how to fix it."""
