"""The lab page's HTTP routes: experiments, tour scenes, strategy descriptions, the generals, and recordings."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path
from threading import BoundedSemaphore
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct

from quorate.core.admission import ORDINARY
from quorate.errors import ConfigurationError
from quorate.generals.oral import oral_messages
from quorate.generals.problem import Problem
from quorate.generals.report import run_document
from quorate.generals.traitors import ORAL_STRATEGIES
from quorate.lab.page.experiment import Experiment, decode_experiment, run_experiment
from quorate.lab.page.lies import describe_lies
from quorate.lab.page.server import Answer, Route, as_json
from quorate.lab.page.tour import run_scene

LINES: Final = "application/x-ndjson"
PART_BYTES: Final = 1 << 16
REMEMBERED: Final = 16
AT_ONCE: Final = 2
"""Maximum number of concurrent experiments. Others wait."""

_places: Final = BoundedSemaphore(AT_ONCE)


class Question(Struct, frozen=True, forbid_unknown_fields=True):
    """A request to run OM(m) with *n* generals and these traitors."""

    n: Annotated[int, Meta(ge=3, le=7)]
    m: Annotated[int, Meta(ge=0, le=2)]
    traitors: Annotated[tuple[Annotated[int, Meta(ge=0, le=6)], ...], Meta(max_length=7)] = ()


def experiment(body: bytes) -> Answer:
    """Run an experiment. The answer is its run file."""
    return Answer(LINES, iter([_run(decode_experiment(body))]))


@lru_cache(maxsize=REMEMBERED)
def _run(wanted: Experiment) -> bytes:
    """Return an experiment's run file. It is cached, since runs are deterministic and links get reopened."""
    lines: list[bytes] = []
    with _places:
        run_experiment(wanted, lines.append)
    return b"".join(lines)


def tour(body: bytes) -> Answer:
    """The run file of a scene of the tour."""
    try:
        name = msgspec.json.decode(body, type=str)
    except msgspec.DecodeError as error:
        raise ConfigurationError(f"this is no name of a scene: {error}") from None
    return Answer(LINES, iter([run_scene(name)]))


def generals(body: bytes) -> Answer:
    """Run OM(m) as requested, and return its messages and decisions as JSON."""
    try:
        asked = msgspec.json.decode(body, type=Question)
    except msgspec.DecodeError as error:
        raise ConfigurationError(f"this is no question for generals: {error}") from None
    if any(traitor >= asked.n for traitor in asked.traitors):
        raise ConfigurationError(f"there are only {asked.n} generals")
    problem = Problem(n=asked.n, m=asked.m, traitors=frozenset(asked.traitors))
    return as_json(run_document(oral_messages(problem, ORAL_STRATEGIES["split"]), with_trace=True))


def routes_of(source: dict[str, str], more: dict[str, Route]) -> dict[str, Route]:
    """Return the page's HTTP routes, including the extra routes in *more*.

    *source* tells the page whether it shows a simulation, a run file or a live cluster.
    """
    about = {"lies": describe_lies(), "ordinary": sorted(ORDINARY), "source": source}
    own = {"/experiment": experiment, "/tour": tour, "/generals": generals}
    return {"/about": lambda body: as_json(about), **own, **more}


def recording(path: Path) -> Route:
    """Return a route that streams the run file at *path*."""

    def answer(body: bytes) -> Answer:
        return Answer(LINES, _parts(path))

    return answer


def _parts(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        while part := file.read(PART_BYTES):
            yield part
