"""Runs a program in all worlds, and compares what they did."""

import re
from collections import Counter
from typing import NamedTuple

from objects.like_python.pictures import picture, picture_of_error
from objects.like_python.programs import Call, Program
from objects.like_python.worlds import PLAIN, QUORATE, Compiled, InProcess, Replicated

REFUSALS = {
    "one value in two rows": r"one \w+ is stored both in .* where it would become two",
    "two keys with one place": r"cannot tell apart a \w+ and a \w+ with the same value",
}
"""What Quorate may refuse although Python allows it. Any other refusal counts as a difference."""
REFUSED_MAX = 0.02
"""The share of calls that may be refused."""


class Difference(AssertionError):
    """A program does not do what it does in plain Python."""


class Verdict(NamedTuple):
    digest: bytes
    counts: Counter
    """How many calls have returned, raised, and met each refusal."""


def outcome(world, call):
    """How a call ended, a picture of that, and its words."""
    try:
        result = world.call(call)
    except Exception as error:  # noqa: BLE001 - it is compared
        text = str(error) if type(error) is TypeError else ""
        refusal = next((name for name, pattern in REFUSALS.items() if re.search(pattern, text)), None)
        return refusal or "raised", picture_of_error(error), text
    return "returned", picture(result), ""


def judge(seed):
    """Raises Difference."""
    program, counts = Program(seed), Counter()
    compiled = Compiled(program)
    cluster, plain, alone = Replicated(compiled), InProcess(compiled, PLAIN), InProcess(compiled, QUORATE)

    def fail(step, problem):
        raise Difference(f"{program}\n\nseed {seed}, at {step}:\n{problem}")

    for step in [*program.steps, "checkpoint"]:
        if isinstance(step, Call):
            found = outcome(cluster, step)
            counts[found[0]] += 1
            if found[0] not in REFUSALS:
                expected = outcome(plain, step)
                for where, actual in (("in a cluster", found), ("without one", outcome(alone, step))):
                    if actual[:2] != expected[:2]:
                        fail(step, f"plain Python: {expected}\n{where}: {actual}")
        elif isinstance(step, int):
            for world in (cluster, plain, alone):
                world.upgrade(step)
        else:
            digest = getattr(cluster, step)()
        for disagreement in cluster.disagreements:
            fail(step, disagreement)
    return Verdict(digest, counts)


def complaints_about(counts):
    """Why programs with these counts show too little."""
    total = counts.total()
    if total < 1000:  # a single program may well be unlucky
        return
    if sum(counts[name] for name in REFUSALS) > REFUSED_MAX * total:
        yield f"too many calls were refused: {dict(counts)}"
    if counts["returned"] < 0.8 * total:
        yield f"too few calls returned: {dict(counts)}"
