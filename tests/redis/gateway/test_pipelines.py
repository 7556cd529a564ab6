"""The size of a pipeline's operations on long links."""

import pytest

from quorate.gateways.weight import Weight
from quorate.redis.engine.operation import encode_command
from quorate.redis.gateway.forms import SPECIAL_NAMES
from quorate.redis.gateway.limits import GatewayLimits
from quorate.redis.gateway.pipelines import LONG_PIPELINE_BYTES_MAX, long_pipeline_bytes, take_pipeline
from quorate.redis.gateway.scanner import Scanner


@pytest.mark.parametrize(
    ("name", "size", "counts"),
    [(b"SET", 1000, range(250, 260)), (b"SET", 1, range(4096, 6000)), (b"EVALSHA", 40, range(400, 500))],
)
def test_bytes_commands_and_scripts_are_bounded(name, size, counts):
    command, scanner = encode_command([name, b"k", bytes(size)]), Scanner(SPECIAL_NAMES)
    scanner.feed(command * (2 * LONG_PIPELINE_BYTES_MAX // len(command)))
    count, rest = divmod(len(take_pipeline(scanner, LONG_PIPELINE_BYTES_MAX)), len(command))
    assert (count in counts, rest) == (True, 0)


@pytest.mark.parametrize(("received", "kibibytes"), [(100, 256), (7 << 15, 64), (1 << 24, 32)])
def test_large_replies_keep_a_pipeline_short(received, kibibytes):
    weight = Weight()
    weight.note(1 << 15, received)
    limits = GatewayLimits()
    assert long_pipeline_bytes(weight, limits) == kibibytes << 10
