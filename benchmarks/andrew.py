"""The Andrew benchmark, as the paper ran it (OSDI'99 7.3): make folders, copy a source tree into them, look at the
status of each file, read each byte, and compile. The tree is generated, with the original's size: 70 files, 200 KB."""

from __future__ import annotations

import subprocess
import tempfile
import time
from pathlib import Path
from typing import Final

from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.systems.system import need_command

_FOLDERS: Final = 5
_SOURCES: Final = 17
_HEADERS: Final = 53
_FUNCTIONS: Final = 60
_SECONDS: Final = 600
PHASES: Final = {
    "make folders": 'cd "$SOURCE" && for n in 1 2 3 4; do find . -type d -exec mkdir -p "$TARGET/$n/{}" ";"; done',
    "copy": 'cd "$SOURCE" && find . -type f -exec cp {} "$TARGET/1/{}" ";"',
    "stat": 'cd "$TARGET" && find . -exec ls -ld {} ";" && du -s .',
    "read": 'cd "$TARGET" && find . -type f -exec grep -c kangaroo {} ";" ; find . -type f -exec wc {} ";"',
    "compile": 'cd "$TARGET/1" && for one in *.c; do cc -O2 -c "$one" || exit; done && cc -o program *.o && ./program',
}


def run(source: Path, place: Path) -> Sample:
    """Run all phases in a new folder below *place*."""
    need_command("cc", "apt-get install gcc")
    target, began = tempfile.mkdtemp(dir=place), time.perf_counter()
    for phase, script in PHASES.items():
        command = ["env", f"SOURCE={source}", f"TARGET={target}", "sh", "-c", script]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=_SECONDS, check=False)
        if ended.returncode or ended.stderr:
            raise MeasurementFailed(f"the phase `{phase}` of the Andrew benchmark failed: {ended.stderr[-500:]}")
    return {Metric.SECONDS: time.perf_counter() - began}


def make_tree(source: Path, divisor: int = 1, functions: int = _FUNCTIONS) -> Path:
    """Write the tree, with its number of files divided by *divisor*. Returns *source*."""
    headers = [f"part{number % _FOLDERS}/header{number}.h" for number in range(_HEADERS // divisor)]
    for number, name in enumerate(headers):
        (source / name).parent.mkdir(parents=True, exist_ok=True)
        (source / name).write_text("".join(f"#define LIMIT_{number}_{one} ({one} * 7 + 1)\n" for one in range(40)))
    for number in range(_SOURCES // divisor):
        lines = [f'#include "{name}"' for name in headers[number % 4 :: 4]]
        lines += [
            f"int step_{number}_{one}(const int *items, int count) {{\n  int sum = 0;\n"
            f"  while (count-- > 0) sum += items[count] % {one + 2};\n  return sum;\n}}"
            for one in range(functions)
        ]
        lines += [] if number else ["int main(void) { return step_0_0(0, 0); }"]
        (source / f"source{number}.c").write_text("\n".join(lines) + "\n")
    return source
