"""A constant that is written down in Python and in Rust has one value. The Rust sources are read."""

import re
from datetime import timedelta
from pathlib import Path
from pkgutil import resolve_name

import msgspec
import pytest

from quorate.core.ports import Context
from quorate.messages import protocol, reads, records
from quorate.messages.codec import Envelope
from quorate.persistence import sectors
from quorate.runtime.disk import attempts

ROOT = Path(__file__).parents[2]
NATIVE = ROOT / "native" / "src"
RUST = {
    f"{path.relative_to(NATIVE).with_suffix('')}:{name}": (expression, comment)
    for path in NATIVE.rglob("*.rs")
    for comment, name, expression in re.findall(
        r"((?:^ *///.*\n)*)^ *(?:pub\S* )?const (\w+): [^=]+= ([^;]*(?:; \w+\])?);", path.read_text(), re.M
    )
}
"""By file and name, as `replica/pace:GAPS`, the expression of each constant and its comment."""
PYTHON = {
    f"{'.'.join(path.relative_to(ROOT / 'src/quorate').with_suffix('').parts).removesuffix('.__init__')}.{name}"
    for path in (ROOT / "src/quorate").rglob("*.py")
    for name in re.findall(r"^(_?[A-Z][A-Z_0-9]*)(?::.*)? = ", path.read_text(), re.M)
    if "lab" not in path.relative_to(ROOT).parts
}

SAME_NAME = {
    "framing": {"net.framing": "PREFIX_BYTES"},
    "journal/sectors": {"persistence.sectors": "SECTOR"},
    "journal/segments": {"persistence.segments": "SPARE_SEGMENTS SEGMENTS_KEPT OVERSIZED_CHECKPOINTS"},
    "journal/votes": {"persistence.placed_records": "_GROUP_BYTES _ARRAY_BYTES"},
    "lib": {"native": "INTERFACE"},
    "links/cipher": {"net.cipher": "KEY_BYTES TAG_BYTES PLAIN_BYTES_MAX RECORDS_PER_KEY _REKEY_NONCE"},
    "objects/outcomes": {
        "objects.proxy.idempotency": "KEY_LENGTH_MAX KEEP_SECONDS KEEP_SECONDS_MAX",
        "objects.engine.outcomes": "OVERHEAD_BYTES _HASH_BYTES _LISTS_PER_RETENTION _OUTCOME _USAGE _LIST",
    },
    "operations": {"net.alarm": "MICROSECONDS", "client.waiting": "_TIMEOUT_SECONDS_MAX"},
    "redis/commands": {"redis.engine.reply": "OK"},
    "replica/attempts": {"runtime.disk.attempts": "_PRESENT_AT _DONE_AT _OPERATION_AT _LAST_WORDS_AT"},
    "state/tracker": {"contract.tracking": "EVERYTHING KEY_SET UNTRACKED"},
    "replica/awaits": {"core.awaits": "COMPARED_MAX PAUSE SAVED_MAX"},
    "replica/execution": {"core.agreed_time": "AHEAD_MAX STEP_MAX STEP_BACK_MAX"},
    "replica/missing_proposals": {"core.missing_proposals": "AHEAD_MAX EAGER_TIMEOUTS"},
    "replica/pace": {
        "core.state": "GAPS HITCHES CLIENTS_MAX",
        "core.suspicion.slow_primary": "LEAST SLOWER LATENESS_MAX LATENESS_LASTS NULL_REQUESTS_IN_A_TIMEOUT",
    },
    "replica/settle": {"core.checkpoints": "STUCK_ROUNDS_MAX PACE_MAX", "core.retransmission": "IDLE_FACTOR"},
    "replica/suspicion": {"core.suspicion.timers": "TIME_FOR_A_MEBIBYTE ROUND_TRIPS COPIES"},
    "replica/turns": {"runtime.awake_clock": "STANDSTILL LONG_TURN"},
    "state/shape": {"messages.tree": "DIGEST_SIZE"},
    "state/table": {"state.table": "_KEYS_A_LEAF"},
    "traffic": {"redis.gateway.tools.statistics": "_SIZES"},
    "votes": {"messages.digests": "WHOLE_BYTES_MAX"},
    "watchdog": {"runtime.interrupts": "WAIT_FACTOR"},
    "wire": {
        "auth.authenticator": "MAC_BYTES",
        "messages.codec": "ATTACHMENTS_MAX",
        "messages.digests": "DIGEST_BYTES",
        "messages.fields": "OPERATIONS_MAX REQUESTS_MAX REPLICAS_MAX",
        "messages.reads": "READ_OPERATIONS_MAX",
    },
}
"""By Rust file and Python module the constants of both. One whose comment names its Python counterpart need not be
listed."""
UNRELATED = {
    "redis/parsing:LONGEST_NUMBER",
    "replica/allowance:SAVED_MAX",
    "replica/reads:WAITING_MAX",
    "resp:DIGITS_MAX",
    "resp:NAME_BYTES_MAX",
    "traffic:TOO_LARGE",
}
"""A Python constant has the same name by chance."""


def value_of(name):
    return resolve_name(f"quorate.{name}")


def limits_of(struct, field):
    return next(one.type for one in msgspec.inspect.type_info(struct).fields if one.name == field)


def tags():
    """The numbers of the types of messages and of records."""
    for rust, modules in ("wire", (protocol, reads)), ("journal/record", (records,)):
        for kind in (kind for module in modules for kind in vars(module).values()):
            if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
                name = re.sub(r"\B([A-Z])", r"_\1", kind.__name__.removesuffix("Record")).upper()
                if f"{rust}:{name}" in RUST:
                    yield f"{rust}:{name}", kind.__struct_config__.tag


def named_in_comments():
    """Those whose comment names one Python constant, as `log.HISTORY_BYTES_MAX`."""
    for rust, (_, comment) in RUST.items():
        named = re.findall(r"`((?:[a-z_]+\.)+_?[A-Z][A-Z_]+)`", comment)
        if len(named) == 1:
            ending = "." + named[0].removeprefix("quorate.")
            found = [value_of(name) for name in sorted(PYTHON) if f".{name}".endswith(ending)]
            yield rust, found[0] if len(found) == 1 else f"{len(found)} constants are called {named[0]}"


EXPECTED = {
    **{
        f"{rust}:{name.lstrip('_')}": value_of(f"{module}.{name}")
        for rust, modules in SAME_NAME.items()
        for module, names in modules.items()
        for name in names.split()
    },
    **dict(tags()),
    **dict(named_in_comments()),
    "journal/sectors:CHECKSUM": sectors._CHECKSUM_BYTES,
    "journal/sectors:LENGTH": sectors._LENGTH_BYTES,
    "journal/sectors:HEADER": sectors._HEADER.size,
    "journal/writer:LEISURE": timedelta(seconds=value_of("runtime.disk.disk_writer.ASYNC_SECONDS")),
    "mailbox:EXECUTED": protocol.Outcome.EXECUTED,
    "objects/mod:ONE_CALL": [
        *value_of("objects.wire.calls.encode_plain")([value_of("objects.wire.calls.WITH_TYPES"), 0])[:-1]
    ],
    "objects/outcomes:KEYED": value_of("objects.proxy.idempotency.KEYED") + b"\x93",
    "redis/service:PREFIXES": Context._fields.index("prefixes"),
    "redis/service:STATE_FORMAT": Context._fields.index("state_format"),
    "redis/service:TIME": Context._fields.index("time"),
    "redis/service:TRACKED_UNTIL": value_of("redis.engine.changes._UNTIL"),
    **{
        f"call_log:{name}": value_of(f"contract.call_log.{name}")
        for name in ("OPERATION", "WRITE", "RESULT", "VALUE_BYTES_MAX", "PREFIX_BYTES")
    },
    "call_log:HEADER_BYTES": value_of("contract.call_log._HEADER").size,
    "replica/attempts:BATCH_BYTES": attempts._BATCH.size,
    "replica/execution:EXECUTED": protocol.Outcome.EXECUTED,
    "replica/replay:NOTHING_STORED": value_of("core.replay.NOTHING_STORED"),
    "replica/replay:NOTE_BYTES": value_of("core.replay._SEALED").size,
    "replica/replay:SEAL_AT": value_of("core.replay._NOTE").size,
    "state/shape:INNER": value_of("messages.tree._INNER")[0],
    "state/shape:LEAF": value_of("messages.tree._LEAF")[0],
    "wire:AUTHENTICATION_BYTES_MAX": limits_of(Envelope, "authentication").max_length,
    "wire:NATURAL_MAX": limits_of(protocol.Reply, "view").le,
    "wire:OUTCOMES_MAX": limits_of(protocol.Reply, "outcome").lt,
    "wire:SIGNED": value_of("auth.authenticator._SIGNED")[0],
}


def rust_value(constant):
    """Rust writes such numbers as Python does."""
    expression = re.sub(r"Duration::from_millis\((\w+)\)", r"timedelta(milliseconds=\1)", RUST[constant][0])
    return eval(expression, {"timedelta": timedelta, "DIGEST_BYTES": EXPECTED["wire:DIGEST_BYTES"]})  # noqa: S307


@pytest.mark.parametrize("constant", sorted(EXPECTED))
def test_rust_has_the_value_that_python_has(constant):
    assert rust_value(constant) == EXPECTED[constant]


def test_no_pair_is_left_out():
    """A name of several words that both languages have is compared, or is known to be unrelated."""
    names = {name.rpartition(".")[2].lstrip("_") for name in PYTHON}
    shared = {constant for constant in RUST if "_" in (name := constant.partition(":")[2]) and name in names}
    assert shared - set(EXPECTED) - UNRELATED == set(), "let the comment in Rust name the Python constant"
    assert len(dict(tags())) >= 17
