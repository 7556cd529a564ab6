"""docs/guide/ledger.md as it is printed. Commands are started without a shell, so that the fork server can run them."""

import re
import subprocess
import sys
from pathlib import Path
from string import Template

import pytest

from quorate.local.addresses import free_ports
from support.clusters import eventually
from support.members import with_yes

pytestmark = pytest.mark.processes

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs" / "guide" / "ledger.md").read_text()
SOURCE = (ROOT / "examples" / "ledger.py").read_text()
NAMES = ("oslo", "riga", "bern", "lima")
WITH_TIMEOUT = ("client add", "objects", "upgrade", "proposal", "audit")


class Members:
    def __init__(self, home):
        self.home, self.fingerprint, self.replicas = home, "", []
        self.addresses = {name: f"127.0.0.1:{port}" for name, port in zip(NAMES, free_ports(4), strict=True)}

    def run(self, name, line, code=0):
        line = Template(line).safe_substitute(NAME=name, ADDRESS=self.addresses[name], FINGERPRINT=self.fingerprint)
        line, _, expected = with_yes(line).strip("()").partition("; test $? = ")
        folder, said = self.home / name, ""
        for command in line.split(" && "):
            program, _, rest = command.partition(" ")
            words = [sys.executable, "-m", *command.split(), *["--timeout=120"] * rest.startswith(WITH_TIMEOUT)]
            if program == "cd":
                folder /= rest
            elif program != "quorate":
                subprocess.run(["/bin/sh", "-c", command], cwd=folder, check=True)
            elif words[-1] == "&":
                self.replicas.append(subprocess.Popen(words[:-1], cwd=folder))
            else:
                done = subprocess.run(
                    words, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
                )
                said += done.stdout + done.stderr
                assert code is None or done.returncode == int(expected or code), f"{name}: {command}\n{said}"
        return said

    def follow(self, section):
        said, text = "", PAGE.partition(f"\n## {section}\n")[2].partition("\n## ")[0]
        for line, who in re.findall(r"^\$ (.*?) +# (.*)$", text, re.M):
            said += "".join(self.run(name, line) for name in (NAMES if who == "each" else who.split(", ")))
            if "quorate found" in line:
                self.fingerprint = re.search(r"fingerprint +(\w{64})", said)[1]
        return said


@pytest.fixture
def members(tmp_path):
    (tmp_path / "public").mkdir()
    for name in NAMES:
        (tmp_path / name).mkdir()
        encoding, newline = ("utf-8-sig", "\r\n") if name == "riga" else ("utf-8", "\n")
        (tmp_path / name / "ledger.py").write_text(SOURCE, encoding, newline=newline)
    yield (members := Members(tmp_path))
    for process in members.replicas:
        process.kill()
        process.wait()


@pytest.mark.timeout(600)
def test_from_founding_to_an_upgrade_that_one_member_has_not_staged(members):
    assert "WARNING" not in members.follow("Founding")
    eventually(
        lambda: len(re.findall(r"(?m)^ *\d +[a-z]{4} .* yes ", members.run("oslo", "quorate status admin", None))) == 4,
        "status names four members",
    )
    assert "pay" in members.follow("A payment and its receipt")
    upgrade = members.follow("An approved upgrade")
    assert "-CREDIT = Decimal(10_000)\n+CREDIT = Decimal(20_000)" in upgrade
    assert "replica 1 (lima) may lack this version" in upgrade
    members.run("oslo", "quorate objects call app Book main pay riga 15000")
    audit = members.follow("An auditor")
    assert "-15250" in audit
    assert re.search(r"oslo, riga, bern +permit-version", audit)
