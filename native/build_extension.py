"""Builds the native extension with cargo.

As a hook of Hatchling, it puts the extension into Quorate's wheel, and so into every `pip install`. Without a
toolchain, or with QUORATE_NATIVE=0, the wheel is pure Python. A toolchain that fails makes the install fail.

As a script, `python build_extension.py PROFILE` installs the extension for that Python. It exits with 3 without a
toolchain.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path
from typing import Any, Final

MANIFEST: Final = Path(__file__).with_name("Cargo.toml")
LIBRARY: Final = "quorate_native/__init__.abi3.so"
"""Its place in site-packages. Up to 0.6 that folder belonged to a separate distribution, which may still be installed.
That has no file of this name, and Python prefers this one to its `__init__.py`."""
TAG: Final = "cp311-abi3-linux_"
"""The start of the wheel's tag, as PyO3's feature `abi3-py311` has it. The processor follows."""


def has_toolchain() -> bool:
    """Whether there are cargo, a C compiler, and a Rust that is new enough."""
    if not all(map(shutil.which, ("cargo", "rustc", "cc"))):
        return False
    oldest = tomllib.loads(MANIFEST.read_text())["package"]["rust-version"]
    said = subprocess.run(["rustc", "--version"], capture_output=True, text=True, check=False).stdout
    found = re.match(r"rustc 1\.(\d+)", said)  # rustup's `rustc` has no version until a toolchain is chosen
    return found is not None and int(found[1]) >= int(oldest.split(".")[1])


def build(profile: str) -> str:
    """Compile what has changed, and return the path of the library."""
    print(f"Building the native extension ({profile}). The first build takes two to three minutes on two cores.")
    print("To do without it, press Ctrl-C and run the command again with QUORATE_NATIVE=0.", flush=True)
    # Cargo is told of no interpreter, so that it does not compile again for each environment.
    environment = os.environ | {"PYO3_NO_PYTHON": "1", "PYO3_BUILD_EXTENSION_MODULE": "1"}
    command = ["cargo", "build", "--locked", "--profile", profile, "--manifest-path", str(MANIFEST)]
    command += ["--message-format", "json-render-diagnostics"]
    ended = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=False)
    if ended.returncode:
        sys.exit("The native extension failed to build. Correct the error above, or do without it: QUORATE_NATIVE=0.")
    files: list[str] = [name for line in ended.stdout.splitlines() for name in json.loads(line).get("filenames", ())]
    return next(name for name in files if name.endswith("/libquorate_native.so"))


def get_build_hook() -> type:
    """Hatchling calls this. Its packages are there only during a build."""
    from hatchling.builders.hooks.plugin.interface import BuildHookInterface
    from packaging.tags import sys_tags

    class Hook(BuildHookInterface):
        def initialize(self, version: str, build_data: dict[str, Any]) -> None:
            # There is no such tag on other systems, for PyPy, or for a Python without the GIL.
            tag = next((tag for tag in map(str, sys_tags()) if tag.startswith(TAG)), None)
            if tag and os.environ.get("QUORATE_NATIVE") != "0" and has_toolchain():
                build_data["force_include"][build("release")] = LIBRARY
                build_data.update(tag=tag, pure_python=False)

    return Hook


if __name__ == "__main__":
    if not has_toolchain():
        sys.exit(3)
    library, installed = build(sys.argv[1]), Path(sysconfig.get_path("platlib"), LIBRARY)
    installed.parent.mkdir(exist_ok=True)
    installed.unlink(missing_ok=True)  # running processes have mapped the old file
    shutil.copy(library, installed)
