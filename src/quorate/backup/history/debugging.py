"""Opens a past call of a replicated class in pdb."""

from __future__ import annotations

import linecache
import pdb
import sys
from contextlib import redirect_stdout
from importlib.util import decode_source
from types import FrameType
from typing import Any, TextIO

from msgspec import DecodeError

from quorate.backup.history.playback import Playback
from quorate.core.guard import Skipping
from quorate.core.log import OpenBatch
from quorate.core.ports import Context, Service
from quorate.errors import ConfigurationError
from quorate.objects.engine.service import ObjectsService
from quorate.objects.proxy.idempotency import without_key
from quorate.objects.wire.calls import JSON_SUFFIX, decode_calls


def debug(playback: Playback, number: int, index: int, out: TextIO) -> None:
    """Replay up to an operation, and stop in its method. Raises ConfigurationError if it enters none."""
    executor, entered = playback.executor, list[str]()
    with redirect_stdout(out):
        debugger = pdb.Pdb(nosigint=True, readrc=False)

    def execute(operation: bytes, context: Context) -> bytes:
        if operation is not wanted:
            return executor.service.execute(operation, context)
        before = sys.gettrace()
        sys.settrace(wait_for_method)
        try:
            with redirect_stdout(out):
                return executor.service.execute(operation, context)
        finally:
            sys.settrace(before)

    def wait_for_method(frame: FrameType, event: str, argument: object) -> Any:
        if frame.f_code.co_name not in methods or frame.f_globals.get("__name__") not in (
            sources := _sources(executor.service)
        ):
            return None
        for module in sources.keys() & sys.modules.keys():  # without a modification time, `linecache` keeps an entry
            path, lines = str(sys.modules[module].__file__), decode_source(sources[module]).splitlines(keepends=True)
            linecache.cache[path] = len(sources[module]), None, lines, path
        entered.append(frame.f_code.co_name)
        debugger.set_trace(frame)
        return frame.f_trace

    for at, batch, skips in playback.steps():
        if at == number:
            operations = [operation for request in batch.requests for operation in request.operations]
            wanted = operations[index] if index < len(operations) else b""
            methods = _methods_of(wanted)
            executor.step(batch, _ending_with(at, index, batch, skips), execute)
            break
        executor.step(batch, skips)
    if not entered:
        raise ConfigurationError(
            f"{number}.{index} ran no method of your classes: it is no such call, was refused, or its batch was skipped"
        )


def _ending_with(number: int, index: int, batch: OpenBatch, skips: Skipping) -> Skipping:
    """Let an operation run even if it was dropped, but none after it, as those may never have been tried."""
    if not isinstance(dropped := skips.is_skipped(number, batch.digest), tuple):
        return skips
    later = range(index + 1, sum(len(request.operations) for request in batch.requests))
    return Skipping({number: (*(one for one in dropped if one != index), *later)})


def _sources(service: Service) -> dict[str, bytes]:
    assert isinstance(service, ObjectsService)
    version = service.version_in_force
    return service.versions.sources(version) if service.versions and version else {}


def _methods_of(operation: bytes) -> set[str]:
    try:
        return {call.method.removesuffix(JSON_SUFFIX) for call in decode_calls(without_key(operation))}
    except (DecodeError, UnicodeDecodeError, RecursionError):
        return set()
