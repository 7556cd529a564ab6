"""Without a terminal, no command destroys or misstates data unless its flag says so.

Every command is in one of three tables, so a new one has to be judged here.
"""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import click
import pytest

from quorate.cli.main import COMMANDS, cli
from quorate.local.addresses import free_ports
from support.members import TALLY, done

GUARDED = {
    "backup": "--replace",
    "endorse": "--accept-loss",
    "files copy": "--overwrite",
    "init": "--renew",
    "member add": "--yes",
    "member move": "--yes",
    "member remove": "--yes",
    "member replace": "--yes",
    "objects discard": "--yes",
    "objects export": "--replace",
    "proposal approve": "--yes",
    "redis export": "--replace",
    "redis import": "--replace",
    "restore": "--accept-loss",
    "up": "--yes",
    "upgrade": "--yes",
    "volume remove": "--yes",
}
"""The commands that can lose more than their line names, with the flag that they demand."""

LITERAL = (
    "bench, client revoke, files get, files put, files rm, invoke, objects call, recover, repair, reset-time, skip"
)
"""They remove or overwrite only what their line asks for, as `rm` and `cp` do."""

HARMLESS = """
    attack, audit, campaign, chaos, check, client add, client assign, client list, client prepare, client resume,
    doctor, evidence export, evidence list, evidence verify, explore, files df, files ls, found, gateway http,
    gateway nfs, gateway redis, generals impossibility, generals om, generals quiz, generals search, generals sm,
    generals table, generals vector, history, join, lab, lab-replica, member cancel, member list, member prepare, mount,
    objects failures, objects list, objects retry, objects show,
    play, primary, proposal list, proposal permit, proposal require, proposal withdraw,
    receipt fingerprint, receipt verify, redis erasing, redis scripts, replica, rolling, settings, sim, stage, status,
    twins, verify, volume add, volume delegations, volume holders, volume list, volume quota, volume resize
"""


def commands(group=cli, names=COMMANDS, path=()):
    for name in names:
        command = group.get_command(click.Context(group), name)
        if isinstance(command, click.Group):
            yield from commands(command, command.list_commands(click.Context(command)), (*path, name))
        else:
            yield " ".join((*path, name)), command


def test_every_command_is_judged():
    judged = [*GUARDED, *(name.strip() for name in f"{LITERAL}, {HARMLESS}".split(","))]
    assert sorted(judged) == sorted(name for name, _ in commands())
    with_flags = {name for name, one in commands() for option in one.params if {*option.opts} & {*GUARDED.values()}}
    # `settings` asks only at a terminal. The others ask in situations that their own tests set up.
    assert with_flags - {"settings", "history", "reset-time", "client add"} == set(GUARDED)


def silently(line):
    command = [sys.executable, "-m", "quorate", *shlex.split(line)]
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False)


def members():
    return json.loads(done("member", "list", "shop", "--json"))["digest"]


def files_in(*paths):
    return lambda: {
        one: one.read_bytes() for path in map(Path, paths) for one in (path, *path.rglob("*")) if one.is_file()
    }


def asking(line):
    return lambda: done(*line.split())


def with_redis(start):
    cluster = start()
    done("invoke", "shop", "--", "SET", "balance", 100)
    assert silently("settings shop clock_skew_ms=6000").returncode == 0
    done("backup", "shop", "shop.backup")
    yield "backup shop shop.backup", 2, files_in("shop.backup")
    done("redis", "export", "dump.rdb", "shop")
    cluster.kill_replica(3)
    done("invoke", "shop", "--", "SET", "balance", 250)
    yield "redis export dump.rdb shop", 2, files_in("dump.rdb")
    yield "redis import dump.rdb shop", 2, asking("invoke shop -- GET balance")
    cluster.end()

    yield "init shop", 2, files_in("shop")
    done("backup", "shop/replica-3", "few.backup", code=9)
    yield "restore few.backup shop --replace", 1, files_in("shop")
    done("client", "prepare", "admin")
    origin = "--backup", "shop.backup", "--keys", "shop/replica-0"
    done("found", *(f"replica-{at}" for at in range(4)), "--admin", "admin", *origin, "--out", "next.toml")
    yield "endorse shop/replica-0 next.toml --backup shop.backup", 2, files_in("next.toml")


def with_classes(start):
    Path("tally.py").write_text(TALLY)
    cluster = start("--service", "tally")
    done("objects", "call", "shop", "Tally", "one", "increment")
    done("objects", "export", "shop", "shop.jsonl")
    done("objects", "call", "shop", "Tally", "one", "increment")
    yield "objects export shop shop.jsonl", 2, files_in("shop.jsonl")
    yield "objects discard shop --timer 1", 1, asking("objects failures shop")
    for change in ("add shop", "remove shop 3", "replace shop 3", f"move shop 3 127.0.0.1:{free_ports(1)[0]}"):
        yield f"member {change}", 1, members
    Path("tally.py").write_text(TALLY.replace("count", "total"))
    yield "upgrade shop tally", 1, asking("objects show shop Tally one")
    cluster.end()
    yield "up shop --no-metrics", 1, files_in("shop/client/cluster.toml")

    Path("tally.py").write_text(TALLY)
    start()
    assert done("objects", "call", "shop", "Tally", "one", "increment").strip() == "3"
    done("client", "add", "shop", "second", "--out", "second", "--admin")
    done("proposal", "require", "shop", 2)
    done("proposal", "require", "shop", 1, code=5)
    yield (
        "proposal approve second 1",
        1,
        lambda: len(json.loads(done("proposal", "list", "shop", "--json"))["proposals"]),
    )


def with_files(start):
    start("--service", "files", "--replicas", "1")
    done("volume", "add", "shop", "photos", "--size", "1M")
    for text, volume in (("old", "default"), ("newer", "photos")):
        Path("note").write_text(text)
        done("files", "put", "shop", "note", "/", "--volume", volume)
    yield "files copy shop shop /note --to-volume photos", 1, asking("files ls shop --long --volume photos /note")
    yield "volume remove shop photos", 1, asking("volume list shop")


@pytest.mark.processes
@pytest.mark.slow
def test_no_guarded_command_goes_on_without_its_flag(start_cluster, tmp_path, monkeypatch):
    def start(*options):
        started.append(start_cluster(*options, directory=Path("shop").absolute(), with_redis=False))
        return started[-1].wait_until_up()

    walked, started = [], []
    for steps in (with_redis, with_classes, with_files):
        (tmp_path / steps.__name__).mkdir()
        monkeypatch.chdir(tmp_path / steps.__name__)
        for line, code, data in steps(start):
            walked.append(name := next(name for name in GUARDED if line.startswith(f"{name} ")))
            before, refused = data(), silently(line)
            said = refused.stdout + refused.stderr
            assert (refused.returncode, data()) == (code, before), f"{line}\n{said}"
            assert GUARDED[name] in said or name == "init", said  # it does not advise erasing a cluster
        started[-1].end()
    assert sorted(walked) == sorted(GUARDED)
