"""Formatting of counts and untrusted text for messages."""


def counted(count: int, noun: str) -> str:
    """Format a count with its noun: `1 seed`, `2 seeds`."""
    return f"{count:,} {noun}" if count == 1 else f"{count:,} {noun}s"


def printable(text: str) -> str:
    """Escape the unprintable characters of untrusted text, for display on one line.

    Otherwise a faulty replica or client could move the cursor, change colours or forge lines of output. For example,
    ESC and `[` become `\\x1b[`.
    """
    if text.isprintable():
        return text
    return "".join(letter if letter.isprintable() else _escaped(letter) for letter in text)


def _escaped(letter: str) -> str:
    return letter.encode("unicode_escape", "surrogatepass").decode("ascii")
