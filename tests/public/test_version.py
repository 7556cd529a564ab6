"""The version tells this release from earlier ones, and is the crate's too."""

import tomllib
from pathlib import Path

import quorate

HERE = Path(__file__).parent
NATIVE = HERE.parents[1] / "native"
RELEASE = quorate.__version__.removesuffix(".dev0")
RELEASES = {"6f7d1de": "0.6.0"}
"""What each recorded release calls itself."""


def test_no_earlier_release_has_this_version() -> None:
    assert RELEASES.keys() == {path.stem for path in HERE.glob("*.txt")}
    assert RELEASE not in RELEASES.values()


def test_the_crate_has_the_version_of_the_package() -> None:
    crate, lock = (tomllib.loads((NATIVE / name).read_text()) for name in ("Cargo.toml", "Cargo.lock"))
    (locked,) = (package for package in lock["package"] if package["name"] == "quorate-native")
    assert crate["package"]["version"] == locked["version"] == RELEASE, "the crate is never published, and has no .dev"


def test_only_an_unreleased_version_is_marked_as_development() -> None:
    is_unreleased = f"## Unreleased ({RELEASE})" in (HERE.parents[1] / "CHANGELOG.md").read_text()
    assert quorate.__version__.endswith(".dev0") == is_unreleased
