"""The tutorial, the README and the first example of each guide, run as they are printed.

A Python block is saved under the file name that introduces it, or else run. In a console block, each line that is shown
below a command has to be a line of its output, where … stands for any text.
"""

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest

from quorate.lab.page.lies import FOLLOWS
from quorate.local.addresses import LOOPBACK, free_ports
from support.clusters import Helpers, eventually
from support.deadlines import scaled
from support.files.rig import need_fuse
from support.needs import need_program

pytestmark = [pytest.mark.processes, pytest.mark.real_starts]

ROOT = Path(__file__).parents[3]
BLOCK = re.compile(r"(?:`(\w+\.py)`\S*:\n\n)?```(python|console)\n(.*?)```", re.DOTALL)
COMMAND = re.compile(r"^(?:\$ |(?=\^C))(.*?)(?: +# .*)?\n((?:[^$^].*\n)*)", re.MULTILINE)
DONE_ALREADY = ("python3 -m venv ", "pip install ", "make test")
SERVER = re.compile(r"quorate (up|mount|lab|gateway nfs)\b")
READY = re.compile("Ctrl-C|sudo mount")


class Reader:
    """Follows pages in one folder, with a terminal for each server."""

    def __init__(self, folder):
        self.folder, self.servers = folder, {}
        self.redis_port, self.nfs_port, self.second_nfs_port, self.http_port = free_ports(4)
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        self.shell = {
            "cwd": folder,
            "env": os.environ | {"PATH": path, "HOME": str(folder), "BROWSER": "true"},
            "stdin": subprocess.DEVNULL,
            "stderr": subprocess.STDOUT,
        }

    def follow(self, text):
        blocks = BLOCK.findall(text)
        assert blocks, f"no example in {text[:50]!r}"
        for name, language, content in blocks:
            if language == "python":
                (self.folder / (name or "snippet.py")).write_text(content)
                if not name:
                    self.type("python snippet.py")
                continue
            for command, shown in COMMAND.findall(content):
                output = self.type(command)
                for line in shown.splitlines():
                    pattern = re.escape(line).replace("…", ".*")
                    assert re.search(f"^{pattern}$", output, re.MULTILINE), f"{command}\n{output}"

    def type(self, command):
        if command.startswith(DONE_ALREADY):
            return ""
        if command == "^C":
            assert self.stop_last_server() == 0
            return ""
        command = self.adapted(command)
        if SERVER.match(command):
            return self.serve(command)
        done = subprocess.run(["bash", "-c", command], stdout=subprocess.PIPE, text=True, check=False, **self.shell)
        assert done.returncode == 0, f"{command}\n{done.stdout}"
        return done.stdout

    def adapted(self, command):
        """With this installation and free ports. Only `quorate-data` sees faults, so the others need one replica."""
        command = command.removeprefix(".venv/bin/").replace("make up", "quorate up")
        command = command.replace(":8080", f":{self.http_port}").replace("curl ", "curl --silent --noproxy '*' ")
        command = command.replace(":2050", f":{self.second_nfs_port}")
        if "PID" in command:
            status = Helpers.status(self.folder / "quorate-data")
            return command.replace("PID", str(status["replicas"][status["view"] % status["n"]]["pid"]))
        if command.split()[:2] == ["quorate", "up"]:
            port = self.nfs_port if "--service files" in command else self.redis_port
            return f"{command} --no-metrics --gateway {LOOPBACK}:{port}" + " --replicas 1" * ("--dir" in command)
        return command.replace("redis-cli", f"redis-cli --no-raw -p {self.redis_port}")

    def serve(self, command):
        """Start a server unless an earlier page has. Once it is ready, each says how to stop or mount it."""
        if command not in self.servers:
            log = self.folder / f"terminal-{len(self.servers)}.log"
            with log.open("w") as output:
                arguments = ["bash", "-c", f"exec {command}"]
                self.servers[command] = subprocess.Popen(arguments, stdout=output, process_group=0, **self.shell), log
        process, log = self.servers[command]
        eventually(lambda: READY.search(log.read_text()) or process.poll() is not None, command, 40)
        assert process.poll() is None, f"{command}\n{log.read_text()}"
        return log.read_text()

    def click(self, **deed):
        """Send what a button of the lab page sends."""
        [(_, log)] = self.servers.values()
        port, key = re.search(r":(\d+)/#key=([\w-]+)", log.read_text()).groups()
        with closing(HTTPConnection(LOOPBACK, int(port))) as page:
            page.request("POST", "/do", json.dumps(deed), {"Authorization": f"Bearer {key}"})
            with page.getresponse() as answer:
                assert answer.status == 200, answer.read()

    def stop_last_server(self):
        _, (process, _) = self.servers.popitem()
        process.terminate()  # SIGINT is ignored if a shell has started the tests in the background
        with suppress(subprocess.TimeoutExpired):
            return process.wait(scaled(20))
        os.killpg(process.pid, signal.SIGKILL)
        return process.wait()


@pytest.fixture
def reader(tmp_path):
    reader = Reader(tmp_path)
    yield reader
    while reader.servers:
        reader.stop_last_server()


def test_the_tutorial(reader):
    tutorial = (ROOT / "docs" / "tutorial.md").read_text()
    before, with_a_liar, after = re.split(r"[Cc]lick \*Break\*", tutorial)
    reader.follow(before)
    assert FOLLOWS["wrong-replies"].does.rstrip(".") in with_a_liar
    reader.click(what="lie", who=3, how="wrong-replies")
    reader.follow(with_a_liar)
    reader.click(what="end", who=3)
    reader.follow(after)


def test_the_readme_and_then_each_guide_in_one_folder(reader, tmp_path):
    need_program("redis-cli", "redis-tools")
    need_program("curl", "curl")
    need_fuse(tmp_path / "probe")
    readme = (ROOT / "README.md").read_text()
    guides = [ROOT / path for path in re.findall(r"docs/guide/[\w-]+\.md", readme.partition("## The manual")[2])]
    assert sorted(guides) == sorted((ROOT / "docs" / "guide").glob("*.md"))
    reader.follow(readme)
    for guide in guides:
        if guide.name != "ledger.md":  # it needs a folder for each member: see test_ledger_guide.py
            reader.follow(guide.read_text().partition("\n## ")[0])
