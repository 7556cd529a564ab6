"""Numbers and untrusted text in messages for people."""


def counted(count: int, noun: str) -> str:
    """`1 seed`, `2 seeds`."""
    return f"{count:,} {noun}" if count == 1 else f"{count:,} {noun}s"


def printable(text: str) -> str:
    """A text that others chose, fit to be shown on one line: whatever is not printable is escaped.

    A replica that lies, or a client with an odd prefix, could else move the cursor, colour the terminal or write lines
    that look like ours. For example, the two characters ESC and `[` become `\\x1b[`.
    """
    if text.isprintable():
        return text
    return "".join(letter if letter.isprintable() else _escaped(letter) for letter in text)


def _escaped(letter: str) -> str:
    return letter.encode("unicode_escape", "surrogatepass").decode("ascii")
