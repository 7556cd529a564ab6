"""The traceback frames of user code that are sent with an exception.

Replies are replicated state, so the frames must not depend on a replica's paths, its Python version, or the calls that
its process has run before. A frame that might is left out.
"""

from __future__ import annotations

import inspect
import sys
import tokenize
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from importlib.util import decode_source
from io import StringIO
from traceback import walk_tb
from types import FrameType
from typing import Final

from quorate.objects.outdated import is_outdated
from quorate.objects.wire.calls import Frame

FRAMES_MAX: Final = 20
_RESUMABLE: Final = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR
_NOT_CODE: Final = (tokenize.NL, tokenize.COMMENT, tokenize.INDENT, tokenize.DEDENT)


class LocalAnswer(bytes):
    """The answer to a call that failed in the caller's own process, with the original exception."""

    error: Exception


def portable_frames(error: Exception, sources: Mapping[str, bytes]) -> list[Frame]:
    """Return the last traceback frames of *error* in the modules of *sources* that are equal at all replicas."""
    # Where a resource runs out differs between replicas, and a migration runs the source of another version.
    # Python versions give a group different frames when `except*` or `contextlib.suppress` raises it again.
    if isinstance(error, RecursionError | MemoryError | ExceptionGroup) or is_outdated(error):
        return []
    return [
        (module, _first_line(sources[module], line), function)
        for module, line, function in _user_frames(error, sources)
        if function.isidentifier()  # comprehensions have frames only before Python 3.12
    ][-FRAMES_MAX:]


def _user_frames(error: Exception, sources: Mapping[str, bytes]) -> Iterator[Frame]:
    """Yield the user's frames of the current call. A re-raised exception instance, such as a module constant, keeps the
    frames of earlier calls at the end of its traceback. So stop at the first frame that this call is not known to have
    entered."""
    entered: set[FrameType] = set()
    for frame, line in walk_tb(error.__traceback__):
        code, module = frame.f_code, frame.f_globals.get("__name__", "")
        is_users = module in sources and code.co_filename == frame.f_globals.get("__file__")
        if entered and frame not in entered:
            # Whether a finished generator knows its caller depends on the Python version. A generator expression
            # cannot catch an exception, so no earlier traceback starts there.
            if is_users and code.co_flags & _RESUMABLE and code.co_name != "<genexpr>":
                return
            if frame.f_back is not None and frame.f_back not in entered:
                return
        if is_users or entered:
            entered.add(frame)
        if is_users:
            yield module, line or code.co_firstlineno, code.co_name


def _first_line(source: bytes, line: int) -> int:
    """Where the statement at *line* starts. Python versions blame different lines of a multi-line statement."""
    starts = _logical_lines(source)
    return starts[bisect_right(starts, line) - 1]


@lru_cache(maxsize=256)
def _logical_lines(source: bytes) -> list[int]:
    starts, is_at_start = [], True
    for token in tokenize.generate_tokens(StringIO(decode_source(source)).readline):
        if token.type not in _NOT_CODE:
            if is_at_start:
                starts.append(token.start[0])
            is_at_start = token.type == tokenize.NEWLINE
    return starts


def file_of_module(module: str) -> str:
    """The file of a module in this program, or else its usual relative path."""
    return getattr(sys.modules.get(module), "__file__", None) or f"{module.replace('.', '/')}.py"


def format_frames(frames: Iterable[Frame]) -> str:
    """A traceback without source lines, since the local files may be of another version."""
    lines = (f'  File "{file_of_module(module)}", line {line}, in {function}' for module, line, function in frames)
    return "\n".join(["Traceback at the replicas (most recent call last):", *lines])
