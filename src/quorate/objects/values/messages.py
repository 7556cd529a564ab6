"""Makes the message of an exception equal at all replicas. Python writes things into messages that differ from process
to process: addresses, the paths of modules, and sets in the order of their hashes. Replies are part of the state, so
one such message would stop the cluster."""

from __future__ import annotations

import re
from typing import Final

_ADDRESS: Final = re.compile(r"(?<= at 0x)[0-9a-fA-F]+(?=[>;,])")
_FOLDER: Final = r"/(?:[^/\n']{0,255}+/){0,64}?(?=[\w.-]{1,255}\.(?:py|pyc|so)[')])"
_FOLDER_OF_MODULE: Final = re.compile(rf"(<module '[\w.]{{1,255}}' from '){_FOLDER}")
_FOLDER_IN_ERROR: Final = re.compile(rf"( \(| from '|renaming '){_FOLDER}")
_TOKEN: Final = re.compile(r"""(?<=[{(\[ =:<])b?(?:'(?:\\.|[^'\\\n])*+'|"(?:\\.|[^"\\\n])*+")|, |:|[][(){}]""")
"""Matches the structural tokens of a `repr`. Brackets inside quotes do not count. Python 3.11.2 would match a lookahead
inside `*+` wrongly."""
_BRACE: Final = re.compile("{")
_CLOSING: Final = {"(": ")", "[": "]", "{": "}"}
_DEPTH_MAX: Final = 500
_NUMBER: Final = re.compile(r"[-+.0-9e]+")
"""Matches a number. Only numbers are known to hash equally in all processes, so their sets need no sorting."""
_LENGTH_MAX: Final = 50_000
"""Maximum length of a parsed message, which a client may control. A longer one is cut where it may start to differ."""
_MAY_DIFFER: Final = re.compile(r"\{|<module '| \(/| from '/|renaming '/")


def without_addresses(text: str) -> str:
    """Mask the memory addresses in *text*. This is the only normalisation in the frozen state formats 1 and 2."""
    return _ADDRESS.sub("...", text)


def equal_everywhere(text: str, error: BaseException) -> str:
    """Normalise a message of *error*, so that it is equal at all replicas."""
    text = without_addresses(text)
    if len(text) > _LENGTH_MAX:
        doubt = _MAY_DIFFER.search(text)
        return text if doubt is None else text[: doubt.start()] + "..."
    text = _FOLDER_OF_MODULE.sub(r"\1", text)
    if isinstance(error, ImportError | AttributeError):
        text = _FOLDER_IN_ERROR.sub(r"\1", text)
    return _with_sorted_sets(text) if "{" in text else text


class _Brackets:
    """An open bracket and the items parsed inside it so far."""

    def __init__(self, opening: str) -> None:
        self.opening: Final = opening
        self.is_set = opening == "{"
        self.items: Final[list[list[str]]] = [[]]

    def text(self, closing: str = "") -> str:
        items = ["".join(item) for item in self.items]
        if closing and self.is_set and not all(map(_NUMBER.fullmatch, items)):
            items.sort()
        return self.opening + ", ".join(items) + closing


def _with_sorted_sets(text: str) -> str:
    inside, end = [_Brackets("")], 0
    while match := (_TOKEN if len(inside) > 1 else _BRACE).search(text, end):  # a quote in prose begins no string
        token, present = match[0], inside[-1]
        present.items[-1].append(text[end : match.start()])
        end = match.end()
        if token in _CLOSING and len(inside) < _DEPTH_MAX:
            inside.append(_Brackets(token))
        elif token == _CLOSING.get(present.opening):
            inside.pop()
            inside[-1].items[-1].append(present.text(token))
        elif token == ", ":
            present.items.append([])
        else:
            # A colon marks a dictionary, unless it is that of an enum's member: `<Colour.RED: 1>`.
            present.is_set &= token != ":" or _is_inside_angles(present.items[-1])
            present.items[-1].append(token)
    inside[-1].items[-1].append(text[end:])
    while len(inside) > 1:
        unclosed = inside.pop().text()
        inside[-1].items[-1].append(unclosed)
    return inside[0].text()


def _is_inside_angles(item: list[str]) -> bool:
    return item[-1].rfind("<") > item[-1].rfind(">")
