"""One `pip install` gives Quorate with the native extension, or without it where there is no Rust.

pip and Hatchling are real. Compiling takes minutes, so cargo hands over the library that these tests run with.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from support.needs import needs_native

ROOT = Path(__file__).parents[3]
pytestmark = [pytest.mark.full, needs_native]


class Machine:
    """Has only the programs that a test gives it, and an empty site-packages."""

    def __init__(self, folder):
        self.programs, self.packages = folder / "bin", folder / "site-packages"
        self.programs.mkdir()
        self.environment = {"PATH": str(self.programs)}

    def add_rust(self, version="1.85.0", cargo=None):
        import quorate_native

        library = self.programs / "libquorate_native.so"
        library.symlink_to(next(Path(quorate_native.__file__).parent.glob("*.so")))
        cargo = cargo or f"echo '{json.dumps({'filenames': [str(library)]})}'"
        for name, text in {"rustc": f"echo rustc {version}", "cargo": cargo, "cc": "true"}.items():
            (self.programs / name).write_text(f"#!/bin/sh\n{text}\n")
            (self.programs / name).chmod(0o755)

    def python(self, *arguments, **variables):
        environment = self.environment | variables
        return subprocess.run(
            [sys.executable, *arguments], env=environment, capture_output=True, text=True, check=False
        )

    def install(self, **variables):
        options = ["--no-index", "--no-deps", "--no-build-isolation", "--no-compile", "--target", self.packages]
        return self.python("-m", "pip", "--isolated", "install", *options, ROOT, **variables)

    def tag(self):
        (wheel,) = self.packages.glob("quorate-*.dist-info/WHEEL")
        return wheel.read_text().partition("Tag: ")[2].strip()

    def why_not(self):
        """What the installed Quorate says of its extension. The environment of the tests is out of its sight."""
        code = "import runpy, sys; print(runpy.run_path(sys.argv[1])['why_not'])"
        ended = self.python("-BSc", code, self.packages / "quorate/native/__init__.py", PYTHONPATH=str(self.packages))
        return ended.stdout.strip() or ended.stderr

    def add_the_package_of_0_6(self):
        (self.packages / "quorate_native").mkdir(exist_ok=True)
        (self.packages / "quorate_native" / "__init__.py").write_text("INTERFACE = 77\n")


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


def test_with_rust_the_extension_is_used_even_beside_that_of_0_6(machine):
    machine.add_rust()
    assert machine.install().returncode == 0
    assert (machine.tag(), machine.why_not()) == (f"cp311-abi3-linux_{os.uname().machine}", "None")
    machine.add_the_package_of_0_6()
    assert machine.why_not() == "None"


def test_without_rust_the_install_works_and_no_remains_pass_for_the_extension(machine):
    assert machine.install().returncode == 0
    assert (machine.tag(), machine.why_not()) == ("py3-none-any", "it is not installed")
    (machine.packages / "quorate_native").mkdir()
    assert machine.why_not() == "it is not installed"
    machine.add_the_package_of_0_6()
    assert machine.why_not() == "it was built for another version of Quorate"


def test_a_rust_that_is_too_old_counts_as_none(machine):
    machine.add_rust("1.63.0", cargo="exit 101")
    assert (machine.install().returncode, machine.tag()) == (0, "py3-none-any")


def test_a_build_that_fails_installs_nothing_and_names_a_remedy_that_works(machine):
    machine.add_rust(cargo="echo no such crate >&2; exit 101")
    failed = machine.install()
    assert (failed.returncode, machine.packages.exists()) == (1, False)
    assert "no such crate" in failed.stderr
    assert "QUORATE_NATIVE=0" in failed.stderr
    assert (machine.install(QUORATE_NATIVE="0").returncode, machine.tag()) == (0, "py3-none-any")
