"""The commands of lesson scripts, and their argument checks."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from quorate.errors import ConfigurationError
from quorate.lab.adversary.registry import REPLICA_STRATEGIES
from quorate.lab.classroom.seen import MILLISECOND
from quorate.lab.classroom.stage import CLIENTS, Stage
from quorate.lab.sim.network import two_way_cut
from quorate.lab.sim.register import ABSENT, RegisterService, apply_operation
from quorate.lab.sim.trace import PAPER_NAMES

MILLISECONDS_MAX: Final = 10_000
"""Maximum duration that a command accepts."""
REPLICAS_MIN: Final = 4
REPLICAS_MAX: Final = 13
"""Maximum cluster size, for f = 4. Larger traces are too hard to follow."""
OPTIONS: Final = "replicas=4, interval=8, timeout=50, authentication=mac or signature, and textbook"


class Command(NamedTuple):
    """A script command: usage example, help text, minimum argument count and handler."""

    usage: str
    help: str
    words_min: int
    do: Callable[[Stage, Sequence[str]], None]


def do(stage: Stage, command: str) -> None:
    """Parse and execute one command. *stage* records its events."""
    name, *words = command.split()
    if name not in COMMANDS:
        raise ConfigurationError(f"{name}: there is no such command; there are {', '.join(COMMANDS)}")
    known = COMMANDS[name]
    if len(words) < known.words_min:
        raise ConfigurationError(f"{command}: something is missing; say {known.usage}")
    known.do(stage, words)


def _cluster(stage: Stage, words: Sequence[str]) -> None:
    numbers = {"replicas": 4, "interval": 8, "timeout": 50}
    authentication = "mac"
    for word in words:
        name, _, value = word.partition("=")
        if name in numbers:
            numbers[name] = _number(value, word, 1, MILLISECONDS_MAX)
        elif word in ("authentication=mac", "authentication=signature"):
            authentication = value
        elif word != "textbook":
            raise ConfigurationError(f"cluster {word}: there is no such option; there are {OPTIONS}")
    if not REPLICAS_MIN <= numbers["replicas"] <= REPLICAS_MAX:
        raise ConfigurationError(
            f"replicas={numbers['replicas']}: a play has {REPLICAS_MIN} to {REPLICAS_MAX} replicas"
        )
    stage.set_up(
        numbers["replicas"],
        "textbook" in words,
        checkpoint_interval=numbers["interval"],
        view_change_timeout_ms=numbers["timeout"],
        replica_authentication=authentication,
    )


def _traitor(stage: Stage, words: Sequence[str]) -> None:
    for name in words[1:]:
        if name not in REPLICA_STRATEGIES:
            raise ConfigurationError(
                f"traitor {name}: replicas cannot lie so; they can {', '.join(REPLICA_STRATEGIES)}"
            )
    stage.break_into(_replica(stage, words[0]), tuple(words[1:]))


def _ask(stage: Stage, words: Sequence[str]) -> None:
    address = _node(stage, words[0])
    if address < stage.plan.replicas:
        raise ConfigurationError(f"ask {words[0]}: only clients ask; they are {_clients()}")
    operations = tuple(operation.strip().encode() for operation in " ".join(words[1:]).split(";"))
    for operation in operations:
        if apply_operation(ABSENT, operation)[1].startswith(b"? "):
            raise ConfigurationError(
                f"{operation.decode()}: registers know read KEY, write KEY VALUE, append KEY VALUE, add KEY NUMBER "
                "and swap KEY OLD NEW"
            )
    client = stage.world.clients[address - stage.plan.replicas]
    if client.attempt is not None:
        raise ConfigurationError(
            f"client {words[0]} still waits for an answer: let time go by with `run`, or ask another"
        )
    client.ask(operations)


def _run(stage: Stage, words: Sequence[str]) -> None:
    milliseconds = _number(words[0], f"run {words[0]}", 1, MILLISECONDS_MAX)
    if stage.broken:
        stage.note(stage.world.now, None, "stands still, since a rule is broken; `cluster` begins a new world")
    else:
        stage.run(milliseconds)


def _crash(stage: Stage, words: Sequence[str]) -> None:
    node = stage.world.replicas[_replica(stage, words[0])]
    if node.behaviour is None:
        raise ConfigurationError(f"crash {words[0]}: the replica is down already")
    node.crash()


def _restart(stage: Stage, words: Sequence[str]) -> None:
    node = stage.world.replicas[_replica(stage, words[0])]
    if node.behaviour is not None:
        raise ConfigurationError(f"restart {words[0]}: the replica runs; `crash {words[0]}` stops it")
    node.start()


def _pause(stage: Stage, words: Sequence[str]) -> None:
    duration = _number(words[1], f"pause {words[1]}", 1, MILLISECONDS_MAX)
    stage.world.replicas[_replica(stage, words[0])].pause(stage.world.now + duration * MILLISECOND)


def _cut(stage: Stage, words: Sequence[str]) -> None:
    if words.count("|") != 1:
        raise ConfigurationError(f"cut {' '.join(words)}: say who is on which side, as in {COMMANDS['cut'].usage}")
    middle = words.index("|")
    here, there = ([_node(stage, word) for word in side] for side in (words[:middle], words[middle + 1 :]))
    links = two_way_cut(here, there)
    stage.cut += links
    stage.world.network.cut(links)


def _mend(stage: Stage, words: Sequence[str]) -> None:
    stage.world.network.mend(stage.cut)
    stage.cut = ()


def _lose(stage: Stage, words: Sequence[str]) -> None:
    kind = words[0].upper()
    if kind not in PAPER_NAMES.values():
        raise ConfigurationError(
            f"lose {words[0]}: there is no such message; there are {', '.join(PAPER_NAMES.values())}"
        )
    sender, *receivers = (_node(stage, word) for word in words[1:])
    stage.world.losses += [(kind, sender, receiver) for receiver in receivers]


def _show(stage: Stage, words: Sequence[str]) -> None:
    for node in stage.world.replicas:
        stage.note(stage.world.now, node.address, node.describe())


def _scene(stage: Stage, words: Sequence[str]) -> None:
    stage.begin_scene()


def _show_status(stage: Stage, words: Sequence[str]) -> None:
    stage.shows_status = True


def _show_sessions(stage: Stage, words: Sequence[str]) -> None:
    stage.shows_sessions = True


def _registers(stage: Stage, words: Sequence[str]) -> None:
    for node in stage.world.replicas:
        service = node.service.inner
        if node.is_correct and isinstance(service, RegisterService):
            value = service.value(words[0].encode()).decode(errors="replace")
            past = " (when it died)" if node.behaviour is None else ""
            stage.note(stage.world.now, node.address, f"{words[0]} = {value}{past}")


COMMANDS: Final = {
    "cluster": Command(
        "cluster replicas=7 timeout=30",
        "a new world, with so many ms until a view change; also interval=2 (checkpoints), textbook",
        0,
        _cluster,
    ),
    "traitor": Command("traitor 0 equivocate double-vote", "from now on a replica lies in these ways", 2, _traitor),
    "ask": Command("ask a write x 1; read x", "a client makes a request; there are a, b and c", 2, _ask),
    "run": Command("run 20", "so many milliseconds go by", 1, _run),
    "crash": Command("crash 2", "the process of a replica ends", 1, _crash),
    "restart": Command("restart 2", "it starts again, with what is on its disk", 1, _restart),
    "pause": Command("pause 2 50", "it stands still for so many milliseconds", 2, _pause),
    "cut": Command("cut 0 1 | 2 3 a", "nothing passes between the two sides", 3, _cut),
    "mend": Command("mend", "every link works again", 0, _mend),
    "lose": Command("lose PREPARE 1 2 3", "the next PREPARE from 1 to 2 is lost, and that to 3", 3, _lose),
    "show": Command("show", "what every replica thinks", 0, _show),
    "registers": Command("registers x", "the value of a register at every replica", 1, _registers),
    "scene": Command("scene", "the lesson begins: what came before is neither told nor drawn", 0, _scene),
    "show-sessions": Command(
        "show-sessions", "from now on, tell also how clients open their sessions", 0, _show_sessions
    ),
    "show-status": Command("show-status", "from now on, tell also what replicas say of their state", 0, _show_status),
}
"""All commands, each with an example."""


def _number(text: str, where: str, least: int, most: int) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) < 10 and least <= int(text) <= most):
        raise ConfigurationError(f"{where}: expected a number from {least} to {most:,}")
    return int(text)


def _replica(stage: Stage, word: str) -> int:
    return _number(word, f"replica {word}", 0, stage.plan.replicas - 1)


def _node(stage: Stage, word: str) -> int:
    """The address of a replica or of a client."""
    if len(word) == 1 and word in _clients():
        return stage.plan.replicas + ord(word) - ord("a")
    nodes = stage.plan.replicas + CLIENTS  # a client may be called by its address too
    if not (word.isascii() and word.isdecimal() and len(word) < 10 and int(word) < nodes):
        last = stage.plan.replicas - 1
        raise ConfigurationError(f"{word}: there is no such node; replicas are 0 to {last}, and clients {_clients()}")
    return int(word)


def _clients() -> str:
    return ", ".join(chr(ord("a") + at) for at in range(CLIENTS))
