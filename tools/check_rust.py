"""Check that the native extension builds with the oldest Rust that it declares, and run clippy on it.

Cargo can neither hold the locked crates to a version of Rust that is not installed, nor limit clippy to some files.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

NATIVE: Final = Path(__file__).parents[1] / "native"
EXEMPT: Final = NATIVE / "clippy-exempt.txt"
TOO_NEW: Final = "clippy::incompatible_msrv"
"""The lint that finds what the oldest Rust's standard library lacks. No file is exempt from it."""


def cargo(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run cargo, and keep what it prints for programs."""
    return subprocess.run(["cargo", *arguments], cwd=NATIVE, stdout=subprocess.PIPE, text=True, check=False)


def crates_that_need_a_newer_rust() -> Iterator[str]:
    """By the `rust-version` that each locked crate declares."""
    completed = cargo("metadata", "--quiet", "--locked", "--format-version", "1")
    completed.check_returncode()
    crates = json.loads(completed.stdout)["packages"]
    oldest = next(crate["rust_version"] for crate in crates if crate["name"] == "quorate-native")
    for crate in crates:
        if minor_of(crate["rust_version"] or oldest) > minor_of(oldest):
            name = f"{crate['name']}@{crate['version']}"
            yield f"{name} needs Rust {crate['rust_version']}, not {oldest}: `cargo update {name} --precise OLDER`"


def minor_of(version: str) -> int:
    """85 of 1.85.1."""
    return int(version.split(".")[1])


def findings_of_clippy() -> Iterator[str]:
    """What clippy and the compiler say of the files that are not exempt, and all errors."""
    exempt = set(EXEMPT.read_text().splitlines())
    completed = cargo("clippy", "--quiet", "--locked", "--message-format", "json", "--", "--cap-lints", "warn")
    for line in completed.stdout.splitlines():
        message = json.loads(line).get("message")
        if message is not None:
            files = {span["file_name"] for span in message["spans"] if span["is_primary"]}
            if files - exempt or message["level"] == "error" or (message["code"] or {}).get("code") == TOO_NEW:
                yield message["rendered"]
    if completed.returncode:
        yield "cargo clippy failed"


if __name__ == "__main__":
    sys.exit("\n".join([*crates_that_need_a_newer_rust(), *findings_of_clippy()]) or 0)
