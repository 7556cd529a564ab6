"""The cost of Lua operations in each state format, in work units. `benchmarks.lua_prices` compares it to real time.

The Lua files get the prices as the table `PRICE`.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate import features
from quorate.redis.engine.scripts.lua_bytecode import Op, Padding

_BASE: Final = ("limits", "arguments", "guards")
_LIBRARIES: Final = ("replies", "redis", "strings", "tables", "numbers", "basics")


class Prices(NamedTuple):
    """Script work costs that vary by state format. The defaults are format 3's."""

    # Charged by the Lua files
    acl_byte: float = 3
    argument_copy: int = 2
    callback: int = 50
    concat_byte: float = 2
    copied_byte: float = 1
    error_byte: float = 4
    error_reply_byte: float = 1
    format_input_byte: float = 1
    format_output_byte: float = 10
    host_call: int = 2000
    instruction: int = 8
    long_division: int = 10_000
    mapped_byte: float = 2
    math_byte: float = 5
    math_call: int = 30_000
    module_step: int = 10
    moved_element: int = 15
    number_to_text: int = 500
    parsed_byte: float = 5
    passed_value: int = 30
    repeated_byte: float = 5
    reply_byte: float = 2
    resume: int = 200
    scanned_byte: float = 10
    sha1_byte: float = 3

    # Strings up to these lengths are not checked for hash collisions
    uncounted_part: int = 64
    uncounted_result: int = 128

    # Charged by Python
    bytecode_byte: int = 300
    compared_bytes_per_unit: int = 8
    compilation: int = 300_000
    failed_command: int = 5000
    lexed_byte: int = 1000
    listed_word: int = 0
    math_series: int = 0
    moving_write: int = 0
    source_byte: int = 100
    write: int = 0

    padding: Padding = ()
    parts: tuple[str, ...] = (*_BASE, *_LIBRARIES)
    """The Lua files of the sandbox, in the order in which they run."""


FORMAT_3: Final = Prices()
FORMAT_4: Final = Prices(
    acl_byte=1,
    argument_copy=1,
    callback=10,
    concat_byte=1 / 32,
    copied_byte=1 / 40,
    error_byte=1 / 4,
    error_reply_byte=1 / 128,
    format_input_byte=1 / 192,
    format_output_byte=1 / 64,
    host_call=1150,
    instruction=6,
    long_division=300,
    mapped_byte=9 / 32,
    math_byte=1 / 8,
    math_call=3200,
    module_step=1,
    moved_element=7,
    number_to_text=300,
    parsed_byte=1 / 2,
    passed_value=8,
    repeated_byte=3 / 4,
    reply_byte=1 / 8,
    resume=100,
    scanned_byte=4,
    sha1_byte=3 / 4,
    uncounted_part=31,
    uncounted_result=31,
    bytecode_byte=120,
    compared_bytes_per_unit=64,
    compilation=100_000,
    failed_command=2250,
    lexed_byte=400,
    listed_word=250,
    math_series=4200,
    moving_write=3500,
    source_byte=40,
    write=980,
    padding=((Op.GETGLOBAL, 2), (Op.TFORLOOP, 4), (Op.NEWTABLE, 12), (Op.CLOSURE, 12)),
    parts=(*_BASE, "string_guards", *_LIBRARIES, "surcharges", "first_key"),
)
FORMAT_6: Final = FORMAT_4._replace(parts=(*FORMAT_4.parts, "version"))


def prices_in(state_format: int) -> Prices:
    """Return the prices for a state format that meters work (3 or later)."""
    if state_format >= features.REDIS_7_4:
        return FORMAT_6
    return FORMAT_4 if state_format >= features.MEASURED_LUA_PRICES else FORMAT_3
