"""Each service describes itself, and nothing else knows one by its name."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import click
import pytest

import quorate
from quorate.services.loading import load_service
from quorate.services.registry import BUILT_IN, Description, describe, resolve

SOURCE = Path(quorate.__file__).parent
MAY_NAME_REDIS = {
    "services/registry.py": "its line, and the default",
    "cli/main.py": "the name of the command `quorate redis`",
    "cli/redis.py": "that command",
    "cli/redis_scripts.py": "its subcommand `scripts`",
    "cli/gateway.py": "the command `quorate gateway redis`",
}


def mentions(tree):
    """The lines that name Redis in a constant, import its package, or compare something with the default service."""
    for node in ast.walk(tree):
        match node:
            case ast.Constant("redis") | ast.Name("REDIS" | "_REDIS"):
                yield node.lineno
            case ast.ImportFrom(module, names):
                if any(f"{module}.{one.name}.".startswith("quorate.redis.") for one in names):
                    yield node.lineno
            case ast.Compare() if "DEFAULT_SERVICE" in ast.unparse(node):
                yield node.lineno


def test_no_command_decides_by_the_name_of_redis():
    texts = {path.relative_to(SOURCE).as_posix(): path.read_text() for path in SOURCE.rglob("*.py")}
    naming = {
        name
        for name, text in texts.items()
        if not name.startswith(("redis/", "gateways/", "legacy/lua/"))
        and re.search(r"redis|REDIS|DEFAULT_SERVICE", text)
        and any(mentions(ast.parse(text)))
    }

    assert naming == set(MAY_NAME_REDIS)


@pytest.mark.parametrize(
    "line",
    ['service == "redis"', "service != REDIS", "service == DEFAULT_SERVICE", "from quorate.redis.tools import load"],
)
def test_such_a_decision_is_noticed(line):
    assert list(mentions(ast.parse(line))) == [1]


@pytest.mark.parametrize("name", BUILT_IN)
def test_all_that_a_description_names_is_there(name):
    description = describe(name)
    text = Path(sys.modules[BUILT_IN[name]].__file__).read_text()

    assert callable(load_service(name).execute)
    assert all(callable(resolve(target)) for target in re.findall(r'lazy\("(.*?)"\)', text))
    assert description.gateway is None or isinstance(resolve(description.gateway.command), click.Command)


@pytest.mark.parametrize("name", ["bank", "bank:Bank", "quorate.redis.engine:RedisService"])
def test_a_users_service_has_the_defaults(name):
    description = describe(name)

    assert description == Description(name)
    assert description.encode([b"add", b"5"]) == b"add 5"
    assert description.for_people(b"\xff") == "\\xff"
    assert description.for_programs(b"\xff") == b"\xff"
    assert not description.is_error(b"-ERR")


def test_a_replica_imports_the_engine_of_its_service_and_nothing_else_of_it():
    program = """
import sys, quorate.cli.replica
from quorate.services.loading import load_service
for service in ("counter", "redis"):
    load_service(service)
    parts = {name.split(".")[2] for name in sys.modules if name.startswith(("quorate.redis.", "quorate.lab."))}
    print(sorted(parts - {"rdb"}))
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)

    assert done.stdout.splitlines() == ["[]", "['engine']"]


def test_a_module_of_the_users_keeps_a_name_that_a_later_service_has(tmp_path):
    def service_of(folder):
        command = [sys.executable, "-m", "quorate", "init", folder, "--service", "files"]
        subprocess.run(command, cwd=tmp_path, check=True, capture_output=True)
        return tomllib.loads((tmp_path / folder / "client" / "cluster.toml").read_text())["service"]

    assert describe(service_of("built-in")).gateway.protocol == "NFS"
    (tmp_path / "files.py").write_text("import quorate\n@quorate.replicated\nclass Folder:\n    size: int = 0\n")
    assert service_of("own") == "files"
    assert describe("files") == Description("files")
