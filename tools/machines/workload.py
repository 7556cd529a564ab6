"""The tutorial's bank, and a client on the administrator's machine that writes to it during all steps."""

from tools.machines.control import ADMIN, HERE, eventually, on, start_service, write
from tools.machines.manual import block

BANK, NEW_BANK = block("tutorial", "class Account"), block("tutorial", "last_deposit")
ENDLESS = """

@quorate.replicated
class Endless:
    def in_python(self) -> None:
        while True:
            pass

    def in_c(self) -> int:
        return sum(range(10**15))
"""
PYTHON = "/opt/quorate/bin/python"


def start() -> None:
    write(ADMIN, "client.py", (HERE / "client.py").read_text())
    on(ADMIN, "cp -a shop/application app && touch acknowledged")
    start_service(ADMIN, "writer", f"{PYTHON} client.py write")


def check() -> str:
    """Wait for further writes, and check that the cluster has each acknowledged write once."""
    count = int(on(ADMIN, "wc -l <acknowledged"))
    eventually(ADMIN, f"test $(wc -l <acknowledged) -gt {count + 2}")
    return on(ADMIN, f"{PYTHON} client.py check")


def call_new_method() -> None:
    write(ADMIN, "statement.py", block("tutorial", ".statement()").replace("quorate-data/client", "app"))
    eventually(ADMIN, f"{PYTHON} statement.py | grep 'last deposit 1'")
