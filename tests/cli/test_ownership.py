"""A command that root runs leaves its files to the folder's owner."""

import os

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.folders.ownership import keeping_owner
from support.needs import need_root

USER = 65534


def quorate(*words):
    result = CliRunner().invoke(cli, list(map(str, words)))
    assert result.exit_code == 0, result.output


def of_root(folder):
    return sorted(path.name for path in folder.rglob("*") if path.stat().st_uid == 0)


@pytest.fixture
def shop(tmp_path):
    need_root()
    quorate("init", tmp_path / "shop")
    (tmp_path / "disk").mkdir()
    for path in (tmp_path, *tmp_path.rglob("*")):
        os.chown(path, USER, USER)
    return tmp_path / "shop"


def test_repairs_and_new_members(shop, tmp_path):
    (shop / "replica-1/storage").symlink_to(tmp_path / "disk")
    quorate("recover", shop / "replica-0", "--clean")
    quorate("recover", shop / "replica-1", "--clean")
    quorate("member", "prepare", tmp_path / "replica-4", "--address", "127.0.0.1:7104")
    quorate("init", shop, "--renew")
    assert of_root(tmp_path) == []


def test_what_was_roots_stays_roots(shop, tmp_path):
    folder = shop / "replica-0"
    for path in (folder / "old", tmp_path / "outside"):
        path.touch()
    with keeping_owner(folder):
        (folder / "old").rename(folder / "renamed")
        (folder / "soft").symlink_to(tmp_path / "outside")
        (folder / "hard").hardlink_to(tmp_path / "outside")
        (folder / "new").touch()
    assert of_root(tmp_path) == ["hard", "outside", "renamed", "soft"]
