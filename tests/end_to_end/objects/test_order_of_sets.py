"""Libraries show the order of a set without a word of it in the method. That must not stop a cluster."""

from __future__ import annotations

import importlib
import subprocess
import sys

import pytest

import quorate
from quorate.folders.creation import create_cluster
from quorate.local.addresses import free_ports

pytestmark = [pytest.mark.processes, pytest.mark.real_starts]

SOURCE = """
import datetime, enum, json, pydantic, quorate

Colour = enum.Enum("Colour", "RED GREEN BLUE CYAN BLACK WHITE")

class User(pydantic.BaseModel):
    name: str
    roles: set[str]

    @pydantic.model_validator(mode="after")
    def is_named(self):
        if not self.name:
            raise ValueError("a user needs a name")
        return self

WAYS = [
    lambda roles: User(name="", roles=roles),
    lambda roles: int(str(roles) * 10),
    lambda roles: User(name="a", roles=roles).model_dump(mode="json"),
    lambda roles: User(name="a", roles=roles).model_dump_json(),
    lambda roles: f"{User(name='a', roles=roles)}",
    lambda roles: json.dumps(roles, default=list),
    lambda roles: list({role.encode() for role in roles}),
    lambda roles: list({(role, 1) for role in roles}),
    lambda roles: list(set(Colour)),
    lambda roles: list({datetime.date(2030, 1, day) for day in range(1, 9)}),
    lambda roles: [roles.pop(), roles.pop()],
]

@quorate.replicated
class Users:
    roles: set[str] = set()
    seen: list[str] = []

    def show(self, way: int, roles: set[str]) -> list[str]:
        self.roles |= roles
        try:
            self.seen.append(str(WAYS[way](self.roles)))
        except ValueError as error:
            raise ValueError(f"invalid: {error}") from None
        return self.seen
"""
ROLES = {"read", "write", "admin", "billing", "support", "developer", "operations"}


def test_replicas_agree_on_the_order_of_sets(helpers, tmp_path, monkeypatch) -> None:
    """A set's order can reach a result through a library's error message, so replicas need the same hash seed."""
    directory = tmp_path / "data"
    (tmp_path / "members.py").write_text(SOURCE)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    members = importlib.import_module("members")
    create_cluster(directory, [("127.0.0.1", port) for port in free_ports(4)], "members")

    def start(replica_id, hash_seed):
        monkeypatch.setenv("PYTHONHASHSEED", hash_seed)
        return helpers.quorate_in_background("replica", str(directory / f"replica-{replica_id}"))

    replicas = [start(0, "random"), start(1, "1"), start(2, "")]  # so each answer needs all of them
    helpers.eventually(lambda: helpers.status(directory)["faults_left"] == 0, "three replicas", 60)
    with quorate.connect_sync(directory / "client") as cluster:
        users = cluster.open(members.Users, "all", timeout=30)
        for way in range(2):
            with pytest.raises(ValueError, match="invalid: "):
                users.show(way, ROLES)
        for way in range(2, len(members.WAYS)):
            seen = users.show(way, ROLES)
        replicas[2].kill()
        replicas[2].wait()
        replicas[2] = start(2, "2")
        assert (last := users.show(2, ROLES))[:-1] == seen

    for replica in replicas:
        replica.terminate()
        replica.wait()
    folders = [str(directory / f"replica-{number}") for number in range(3)]
    for command in (["backup", *folders, "backup"], ["restore", "backup", str(directory), "--replace"]):
        assert (ended := helpers.quorate(*command)).returncode == 0, ended.stderr
    for number in range(3):
        start(number, "3")
    with quorate.connect_sync(directory / "client", wait_seconds=60) as cluster:
        assert cluster.open(members.Users, "all", timeout=60).show(2, ROLES)[:-1] == last


@pytest.mark.parametrize("flags", [[], ["-E"], ["-R"]])
def test_a_replica_begins_anew_at_most_once(flags) -> None:
    """With -E, as in the scripts of pipx, Python ignores the variable."""
    code = (
        "import os, sys; from quorate.runtime import lifetime\n"
        "lifetime.own_command = lambda: [sys.executable, '-c', sys.orig_argv[-1]]\n"
        "print('began', flush=True); lifetime.use_common_hash_seed('bank'); print(sys.flags.hash_randomization)"
    )
    for seed in ("0", "7"):
        said = subprocess.check_output([sys.executable, *flags, "-c", code], env={"PYTHONHASHSEED": seed}, timeout=60)
        assert said.split() == [b"began"] * (1 if (flags, seed) == ([], "0") else 2) + [b"0"]
