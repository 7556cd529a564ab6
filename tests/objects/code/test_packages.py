"""`quorate check` and `quorate stage` take a package as a whole."""

import json
import subprocess
import sys

import pytest

from quorate.objects.determinism.static_analysis import examine_files

CART = """\
import quorate
{imports}

@quorate.replicated
class Cart({bases}):
    total: int = 0

    def add(self, cents: int) -> int:
        {body}
        return self.total
"""
TOOLS = """\
import os
from os import times as clock
SEEN = {}
def year(): return os.getpid()
def add(a, b): return a + b
def unused(): return os.times()
class Dated:
    def today(self): return os.times()
class Counted:
    count: int = 0
"""


def package(imports="", body="pass", bases="", more=None):
    return {
        "shop/__init__.py": "from .cart import Cart\nfrom .tools import year as passed_on\n",
        "shop/cart.py": CART.format(imports=imports, body=body, bases=bases),
        "shop/tools.py": TOOLS,
        "shop/random.py": "from .tools import *\nfrom .random import *\ndef fee(): return 1\n",
    } | (more or {})


YEAR = "shop/tools.py:4 Cart.add, by year, looks outside"


@pytest.mark.parametrize(
    ("imports", "body", "bases", "expected"),
    [
        ("import os", "os.times()", "", "shop/cart.py:9 Cart.add looks outside"),
        ("from .tools import year", "year()", "", YEAR),
        ("from .tools import year as other", "other()", "", YEAR),
        ("from .tools import *", "year()", "", YEAR),
        ("from .random import *", "year()", "", YEAR),
        ("from . import tools", "tools.year()", "", YEAR),
        ("from . import passed_on", "passed_on()", "", YEAR),
        ("import shop.tools", "shop.tools.year()", "", YEAR),
        ("", "from shop.tools import year; year()", "", YEAR),
        ("from .tools import clock", "clock()", "", "shop/cart.py:9 Cart.add looks outside"),
        ("from .tools import Dated", "pass", "Dated", "shop/tools.py:8 Dated.today looks outside"),
        ("from .tools import SEEN", "SEEN[1] = 2", "", "shop/cart.py:9 Cart.add changes SEEN,"),
        ("from . import tools", "tools.SEEN.clear()", "", "shop/cart.py:9 Cart.add changes tools.SEEN,"),
        ("from . import tools", "tools.add(1, 2)", "", None),
        ("from .random import fee", "fee()", "", None),
        ("from . import random", "random.fee()", "", None),
        ("from .tools import Counted", "self.count = 1", "Counted", None),
        ("from .tools import year", "year = len; year('')", "", None),
    ],
)
def test_names_are_followed_from_file_to_file(imports, body, bases, expected):
    found = [f"{one.file}:{one.line} {one}" for one in examine_files(package(imports, body, bases))]
    assert len(found) == (expected is not None), found
    assert all(one.startswith(expected) for one in found), found


def command(folder, files, *words):
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    words = [sys.executable, "-m", "quorate", *words]
    done = subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=120, check=False)
    return done.returncode, done.stdout + done.stderr


def test_check_names_the_file_of_each_problem(tmp_path):
    more = {"shop/late.py": "def (", "shop/order.py": "import quorate\n@quorate.replicated\nclass Order: ...\n"}
    files = package("from .tools import year", "if cents == 1234567: from . import late; year()", more=more)
    code, output = command(tmp_path, files, "check", "shop", "--json")
    assert (code, [(one["file"], one["line"], one["remedy"]) for one in json.loads(output)["source"]]) == (
        1,
        [
            ("shop/late.py", 1, "mend it"),
            ("shop/tools.py", 4, "find it out before the call, and pass it as an argument"),
            ("shop/order.py", 3, "write `from shop.order import Order` in shop/__init__.py"),
        ],
    )


ONLY_AT_FIRST = "import sys\nif not hasattr(sys, 'seen'):\n    sys.seen = 1\n    class Once(str): ..."
HIDDEN = "import importlib; importlib.import_module('hid' + 'den')\n"


@pytest.mark.parametrize(
    ("name", "files", "hint"),
    [
        ("shop", package("raise SystemExit(0)"), "SystemExit"),
        ("shop", package(body="from . import late", more={"shop/late.py": "\nreturn"}), "shop/late.py, line 2"),
        ("shop", package("import multiprocessing as m; m.set_start_method('spawn')"), "importing it twice"),
        ("shop.cart", package(more={"shop/__init__.py": HIDDEN, "hidden.py": ""}), "write `import hidden`"),
        ("shop", package(ONLY_AT_FIRST), "other classes when it is imported again"),
    ],
    ids=["exits", "a late import is broken", "cannot be imported twice", "needs a file that is not kept", "varies"],
)
def test_stage_refuses_what_would_fail_at_a_running_replica(tmp_path, name, files, hint):
    code, output = command(tmp_path, files, "stage", name)
    assert (code, hint in output, list(tmp_path.rglob("*.versions"))) == (2, True, []), output


def test_stage_keeps_a_package(tmp_path):
    code, output = command(tmp_path, package("from .tools import add"), "stage", "shop")
    assert (code, output.startswith("shop/__init__.py is staged as version")) == (0, True), output
