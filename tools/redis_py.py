"""Runs redis-py's own tests against a cluster of four: `make redis-py ARGS="[files] [pytest options]"`.

The tests come from the package index, at a fixed version, into build/redis-py. Nothing of them is part of Quorate. A
test that fails and is not in `EXCEPTIONS` makes the exit code 1. docs/reference/redis.md has the outcome.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tarfile
import venv
from pathlib import Path
from typing import Final, NamedTuple
from xml.etree import ElementTree

from applications.cluster import running_cluster

from quorate.local.addresses import LOOPBACK

VERSION: Final = "8.2.1"
FOLDER: Final = Path(__file__).resolve().parents[1] / "build" / "redis-py"
PYTHON: Final = FOLDER / "venv" / "bin" / "python"
SOURCE: Final = FOLDER / f"redis-{VERSION}"
REQUIREMENTS: Final = (
    "pytest==9.0.1",
    "pytest-asyncio==1.3.0",
    "pytest-timeout==2.4.0",
    "packaging==25.0",
    "hiredis>=3",
)
_NAMES: Final = (
    "commands",
    "hash",
    "pipeline",
    "pubsub",
    "lock",
    "scripting",
    "encoding",
    "connection_pool",
    "monitor",
)
FILES: Final = (
    *(f"tests/test_{name}.py" for name in (*_NAMES, "multiprocessing")),
    *(f"tests/test_asyncio/test_{name}.py" for name in _NAMES),
)
_ELSEWHERE = "fails at redis-server 7.0.15 too"
EXCEPTIONS: Final = {
    "test_acl_getuser_setuser": f"{_ELSEWHERE}: it expects rules in the words of newer versions",
    "test_interrupted_command": "may fail on a busy machine: it waits for an answer for 0.1 seconds",
    "test_lua_script": "MONITOR does not show the commands that a script calls: they run at the replicas",
    "test_memory_stats_unified_responses": "nobody knows the most memory that a replica has used, which it asks for",
    "test_xgroup_create_entriesread": f"{_ELSEWHERE}: it expects an answer of newer versions",
    "test_xinfo_consumers": "a consumer has no time of its last successful read, which Redis 7.2 shows as `inactive`",
}
"""Tests that fail, and why."""


class Outcome(NamedTuple):
    """What became of the tests."""

    passed: int
    skipped: int
    failed: dict[str, int]
    """By name of a test function how many of its cases failed."""


def install() -> None:
    """Fetch the tests and what they need, if that is not done yet."""
    if (FOLDER / "installed").exists():
        return
    print(f"fetching the tests of redis-py {VERSION} into {FOLDER}", flush=True)
    venv.create(FOLDER / "venv", with_pip=True)
    pip = [str(PYTHON), "-m", "pip", "--quiet", "--disable-pip-version-check"]
    archive = ["--no-deps", "--no-binary", "redis", "--dest", str(FOLDER), f"redis=={VERSION}"]
    subprocess.run([*pip, "download", *archive], check=True)
    with tarfile.open(FOLDER / f"redis-{VERSION}.tar.gz") as archive_file:
        archive_file.extraction_filter = getattr(tarfile, "data_filter", None)  # Debian 12's Python has no filters
        archive_file.extractall(FOLDER)
    subprocess.run([*pip, "install", *REQUIREMENTS, str(SOURCE)], check=True)
    (FOLDER / "installed").touch()


def run_tests(port: int, options: list[str]) -> Outcome:
    """Run the tests against the gateway at this port."""
    report = FOLDER / "report.xml"
    report.unlink(missing_ok=True)
    # Without any file, pytest would run them all, also those that talk to servers at fixed ports.
    chosen = options if options and options[0].startswith("tests/") else [*options, *FILES]
    url = f"redis://{LOOPBACK}:{port}/0"
    servers = ["--redis-url", url, "--redis-mod-url", url]  # each run asks the second for modules, by default at 6479
    command = [str(PYTHON), "-m", "pytest", *servers, "--junitxml", str(report)]
    quiet = ["-q", "--capture=fd", "--tb=line", "-W", "ignore", "-o", "log_cli=false"]
    selection = ["-p", "redis_py_plugin", "-m", "not onlycluster and not redismod", *chosen]
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).resolve().parent)}
    code = subprocess.run([*command, *quiet, *selection], cwd=SOURCE, env=environment, check=False).returncode
    if code not in (0, 1) or not report.exists():  # 1: some tests failed
        raise SystemExit(f"redis-py's tests did not finish: pytest exited with {code}")
    cases = list(ElementTree.parse(report).iter("testcase"))
    failed: dict[str, int] = {}
    for case in cases:
        if case.find("failure") is not None or case.find("error") is not None:
            name = case.get("name", "").partition("[")[0]
            failed[name] = failed.get(name, 0) + 1
    skipped = sum(case.find("skipped") is not None for case in cases)
    return Outcome(len(cases) - skipped - sum(failed.values()), skipped, failed)


def main(options: list[str]) -> int:
    """Install, start a cluster, run, and tell the outcome. Returns the exit code."""
    install()
    with running_cluster() as cluster:
        outcome = run_tests(cluster.port, options)
    print(f"\nredis-py {VERSION}: {outcome.passed} passed, {outcome.skipped} do not apply")
    for name, count in sorted(outcome.failed.items()):
        print(f"  {name} ({count}): {EXCEPTIONS.get(name, 'NOT EXPECTED')}")
    return int(not outcome.passed or not outcome.failed.keys() <= EXCEPTIONS.keys())


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
