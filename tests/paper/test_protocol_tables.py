"""docs/internals/protocol.md agrees with the source: every message, rule, function and test."""

from __future__ import annotations

import re
import sys
from functools import cache
from pathlib import Path
from pkgutil import resolve_name
from types import ModuleType
from typing import get_args

import pytest

from quorate.auth.authenticator import Scheme, policy_of
from quorate.config import ClusterConfiguration, Member
from quorate.core.replica import DISPATCH
from quorate.core.state import Mode
from quorate.messages.kinds import MESSAGE_KINDS
from quorate.messages.protocol import Message
from support.core.broken_states import BROKEN
from support.protocol_page import PAGE, ROOT, RULES, rows

ID = re.compile(
    r"\b(?:ACCESS|BACKUP|COM|CP|DEC|DIG|DISK|EARLY|EPOCH|EXEC|FETCH|FRAME|GC|GUARD|INV|KEY|LINK|MEMBER|NV|PP|PREP|PROOF"
    r"|REC|REQ|RO|SEP|SPACE|SESS|ST|STAT|STUCK|TENT|TIME|TIMER|VC|VOTE)-(?:\d+|A|B)\b"
)
KINDS = {kind.__name__: kind for kind in get_args(Message)}
NOT_FOR_REPLICAS = {"Reply", "ReadReply", "Inspect", "Inspection", "BackupPieces", "LogEntries"}
NOT_FOR_REPLICAS |= {"Attest", "FetchEvidence", "Complaint", "StepDown"}


MESSAGES = rows(7)


def test_every_message_stands_in_the_table_once() -> None:
    """A message that is added is described."""
    assert sorted(row[1].strip("`") for row in MESSAGES) == sorted(KINDS)


def test_every_message_is_dispatched_or_not_for_replicas() -> None:
    """An absent pair of status and type is ignored on purpose, never by accident."""
    handled = {kind.__name__ for kind in DISPATCH[Mode.NORMAL]}
    assert handled == set(KINDS) - NOT_FOR_REPLICAS
    assert set(DISPATCH[Mode.NORMAL]) - set(DISPATCH[Mode.VIEW_CHANGE]) == {KINDS["PrePrepare"]}
    assert DISPATCH[Mode.LOST_VOTES] == {}
    assert set(DISPATCH[Mode.RECOVERING]) < set(DISPATCH[Mode.NORMAL])
    assert set(DISPATCH) == set(Mode)


@pytest.mark.parametrize("row", MESSAGES, ids=lambda row: row[1].strip("`"))
def test_a_messages_row_is_true(row: list[str]) -> None:
    """Its handler is the one in the dispatch table, its authentication the policy's."""
    kind = KINDS[row[1].strip("`")]
    handler = DISPATCH[Mode.NORMAL].get(kind)
    if handler is not None:
        assert f"`{handler.__module__.removeprefix('quorate.')}.{handler.__name__}`" in row[6]
        assert ("in a view only" in row[6]) is (kind not in DISPATCH[Mode.VIEW_CHANGE])
    words = {Scheme.SIGNATURE: "signature", Scheme.VECTOR: "vector of MACs", Scheme.SINGLE: "one MAC"}
    member = Member("127.0.0.1", 7000, "ab" * 32)
    policy = policy_of(ClusterConfiguration("11" * 16, "22" * 16, "counter", (member,), ()))
    assert row[3].startswith(words[policy[kind]])
    assert row[0].endswith(MESSAGE_KINDS[kind].name)


def ids_in_source() -> set[str]:
    source = ROOT / "src" / "quorate"
    paths = [*source.glob("core/**/*.py"), *source.glob("proofs/*.py"), source / "client" / "receipts.py"]
    return {found for path in paths for found in ID.findall(path.read_text())}


def test_no_rule_lacks_its_source_or_function() -> None:
    assert re.findall(r"^- \*\*([A-Z]+-\w+)", PAGE, re.M) == [row[0] for row in RULES]


def test_every_rule_stands_in_source_and_page() -> None:
    """Both ways."""
    named = [row[0] for row in RULES]
    assert len(set(named)) == len(named)
    assert set(named) == ids_in_source()


@pytest.mark.parametrize("row", RULES, ids=lambda row: row[0])
def test_a_rules_function_exists_and_says_so(row: list[str]) -> None:
    """The id stands in the docstring of the function that the page names, or at least in its module."""
    name = row[3].strip("`")
    found = resolve_name(f"quorate.{name}")
    assert found.__doc__
    module = found if isinstance(found, ModuleType) else sys.modules[found.__module__]
    assert row[0] in Path(module.__file__ or "").read_text()


def test_the_map_of_rules_names_every_module_that_carries_one() -> None:
    page = (ROOT / "docs" / "internals" / "architecture.md").read_text()
    cells = re.findall(r"^\| (.*?) \|", page.partition("## Where each rule lives")[2].partition("\n## ")[0], re.M)
    carriers = {row[3].strip("`").split(".")[1] for row in RULES if row[3].startswith("`core.")}
    assert carriers - set(re.findall(r"`(\w+)`", " ".join(cells))) == set()


def rust_functions_of(row: list[str]) -> list[str]:
    return [] if row[4] == "-" else [name.strip("`") for name in row[4].split(", ")]


@cache
def rust_modules() -> dict[str, str]:
    """By name, as `replica::agreement`, the text of each module of the native extension."""
    folder = ROOT / "native" / "src"
    return {
        "::".join(path.relative_to(folder).with_suffix("").parts).removesuffix("::mod"): path.read_text()
        for path in folder.rglob("*.rs")
    }


@pytest.mark.parametrize("row", [row for row in RULES if rust_functions_of(row)], ids=lambda row: row[0])
def test_a_rules_rust_functions_exist(row: list[str]) -> None:
    """In the module that the page names."""
    for name in rust_functions_of(row):
        module, _, function = name.rpartition("::")
        assert re.search(rf"\bfn {function}\b", rust_modules()[module]), name


def test_every_rule_that_rust_has_names_its_function() -> None:
    """Rust has a rule if it cites the rule's id. A Rust function whose comment begins with the name of a rule's Python
    function is the one that the page has to name."""
    cited = set(ID.findall("".join(rust_modules().values())))
    assert cited <= {row[0] for row in RULES if rust_functions_of(row)}
    counterparts: dict[str, set[str]] = {}
    for module, text in rust_modules().items():
        for python, function in re.findall(r"/// `(\w+\.\w+)`.*\n(?: *(?:///|#).*\n)* *(?:pub )?fn (\w+)", text):
            counterparts.setdefault(python, set()).add(f"{module}::{function}")
    assert len(counterparts) > 40
    for row in RULES:
        found = counterparts.get(".".join(row[3].strip("`").split(".")[-2:]))
        assert found is None or found & set(rust_functions_of(row)), (row[0], found)


@cache
def ids_in_tests() -> set[str]:
    """The ids that begin the name of a test (two in `test_prep_2_com_2_...`), and the invariants that are tested."""
    one = ID.pattern.replace(r"\b", "").replace("-", "_")
    found = {name.removesuffix(":") for name in BROKEN}
    for path in (ROOT / "tests").rglob("test_*.py"):
        for ids in re.findall(rf"^ *(?:async )?def test_((?:{one}_)+)", path.read_text(), re.M | re.I):
            found |= {name.upper().replace("_", "-") for name in re.findall(one, ids, re.I)}
    return found


@pytest.mark.parametrize("row", RULES, ids=lambda row: row[0])
def test_a_rule_has_a_test(row: list[str]) -> None:
    assert row[0] in ids_in_tests(), f"no test is named test_{row[0].lower().replace('-', '_')}_..."


def test_no_test_is_named_after_a_rule_that_is_gone() -> None:
    assert ids_in_tests() - {row[0] for row in RULES} == set()
