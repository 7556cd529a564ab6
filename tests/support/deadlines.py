"""One scale for the deadlines of all tests. A deadline only ends a test that hangs, so a generous one costs nothing."""

import os

SCALE = float(os.environ.get("QUORATE_TEST_TIMEOUT_SCALE", "3"))


def scaled(seconds):
    """The deadline for something that takes well under *seconds* on an idle machine."""
    return seconds * SCALE
