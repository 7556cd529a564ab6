"""Writes docs/reference/python.md from the signatures and docstrings of the public names.

    .venv/bin/python tools/api_reference.py

It reads the source and imports nothing of Quorate. So the page is the same on every version of Python, with and
without the native extension.
"""

from __future__ import annotations

import ast
import inspect
import re
from collections.abc import Iterator
from copy import deepcopy
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

ROOT: Final = Path(__file__).parents[1]
SOURCE: Final = ROOT / "src"
PAGE: Final = ROOT / "docs" / "reference" / "python.md"

INTRODUCTION: Final = """\
# Python API

<!-- tools/api_reference.py writes this page from the docstrings. Change those, and run it. -->

All names are in the package `quorate`, unless another module is given. The guides show them at work:
[replicated classes](../guide/service.md), [a service of bytes](../guide/bytes.md).
"""
RETRIES: Final = """\
The client retransmits a request by itself, also across a view change, and the replicas execute it at most once. If you
repeat a call after an error, that is a new request. An operation is *idempotent* if executing it twice does no harm.
Every read is, and so is `Lock.release`. `Counter.add` and `Queue.put` are not. Inside a `quorate.once` block,
every call of a replicated class is safe to retry.

A call that you cancel, or interrupt with Ctrl-C, is like one that timed out.
Each error below says whether the call was executed, and whether it is safe to retry.
"""
SECTIONS: Final = {
    "Connecting": ("connect_sync", "connect", "timeout", "once", "Client", "AsyncClient", "call", "aio"),
    "Batteries": (
        *("Lock", "Semaphore", "batteries.Grant", "blocking.Leased", "blocking.Held", "Election", "batteries.Leader"),
        *("Queue", "batteries.Taken", "Dict", "Set", "Counter"),
    ),
    "Replicated classes": (
        *(
            "replicated",
            "reads",
            "migration",
            "Map",
            "SortedMap",
            "Index",
            "IndexView",
            "Log",
            "Cursor",
            "now",
            "random",
            "uuid",
            "local_values",
            "caller",
            "next_token",
        ),
        *("open_object", "name_of", "call_at", "call_later", "call_every", "cancel_call", "pretend"),
        *("caller_owner", "allows", "keeps"),
    ),
    "Receipts": ("Receipt", "verify_receipt", "VerifiedReceipt"),
    "Testing": ("testing.LocalCluster", "testing.TimerFailed"),
    "Services of bytes": ("TableService", "Context", "Table", "StoreService", "Store", "Service"),
    "The file service": ("files.client.Files", "files.client.AsyncFiles"),
}
"""The errors are not listed: they are found by their base class."""
NOTES: Final = {
    "Batteries": "These replicated classes come with Quorate. "
    'Open one by its class and a name: `lock = cluster.open(quorate.Lock, "report")`. Every '
    "service with replicated classes has them, and `quorate up --service objects` serves them alone. Each call is "
    "atomic. Leases and timeouts expire by the agreed time of the replicas, so the clocks of the clients do not matter."
}
INTERNAL: Final = {
    "Client": {"ask", "ask_later", "next_answer"},
    "AsyncClient": {
        "ask",
        "ask_later",
        "next_answer",
        "fetch_backup",
        "large_answers",
        "inspections",
        "format_check",
        "again",
        "let_go",
    },
    "LocalCluster": {"ask", "ask_later", "clock"},
    "Map": {"attach", "flush"},
    "SortedMap": {"attach"},
    "Log": {"flush"},
    "Index": {"fields", "is_unique", "field", "title", "definition"},
    "TableService": {
        "checkpoint",
        "digest",
        "revert",
        "release",
        "fetch",
        "install",
        "record_changes",
        "disk_headroom",
        "read_tracker",
    },
    "StoreService": {
        *("stored_tree", "stored_checksums", "checkpoint", "digest", "revert", "release", "fetch", "install"),
        "disk_headroom",
        "read_tracker",
        "request_budget",
    },
    "Store": {"operation", "tree", "checksums", "is_asked", "deterministic_access", "budget", "tracker", "call_log"},
    "Table": {
        *("is_asked", "freeze", "is_hashed", "unhashed", "hash_some", "record_changes", "digest", "checkpoint"),
        *("revert", "release", "fetch", "install", "damage_value", "damage_digest", "count_growth", "tracker"),
        "call_log",
    },
}
"""Members that only other parts of Quorate call."""
EVERYDAY: Final = ("open", "together", "watch", "tail", "names", "delete", "with_receipt", "invoke", "query", "close")
"""The members of both clients that are listed first, in this order."""
ADVANCED: Final = {"Client": "For monitoring:", "AsyncClient": "For gateways, administration and monitoring:"}
"""The line that introduces the other members of each client."""
QUESTIONS: Final = ("Executed", "Safe to retry")
"""The docstring of each error has a paragraph that begins with each of these."""
WITH_CONSTRUCTOR: Final = (
    "Map",
    "Index",
    "Log",
    "Table",
    "testing.LocalCluster",
    "files.client.Files",
    "files.client.AsyncFiles",
)
"""The classes whose constructor is shown."""
SAME_MEMBERS: Final = {"StoreService": "TableService"}
"""For a class, an earlier one whose descriptions of equal members are not repeated."""

Function = ast.FunctionDef | ast.AsyncFunctionDef


class Undocumented(Exception):
    """The source lacks something that the page needs."""


class Definition(NamedTuple):
    """A statement that defines a name, and the module in which it stands."""

    module: str
    node: ast.stmt


# ------------------------------------------------------------------------------------------------ reading the source


@cache
def tree_of(module: str) -> ast.Module:
    """The parsed source of a module or a package."""
    path = SOURCE.joinpath(*module.split("."))
    return ast.parse((path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_text())


def name_of(node: ast.stmt) -> str | None:
    """The name that a statement defines: `x` for `def x`, `x = 1` and `self.x = 1`."""
    match node:
        case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
            return name
        case ast.AnnAssign(target) | ast.Assign([target]):
            return ast.unparse(target).removeprefix("self.")
    return None


def find(module: str, name: str) -> Definition | None:
    """Where a name of a module is defined, following its imports from Quorate."""
    for node in tree_of(module).body:
        if name_of(node) == name:
            return Definition(module, node)
    for node in ast.walk(tree_of(module)):
        is_ours = isinstance(node, ast.ImportFrom) and (node.module or "").startswith("quorate.")
        if is_ours and name in [alias.name for alias in node.names]:
            return find(node.module, name)
    return None


def public(name: str) -> Definition:
    """The definition of `quorate.NAME`."""
    module, _, last = f"quorate.{name}".rpartition(".")
    found = find(module, last)
    if found is None:
        raise Undocumented(f"quorate.{name} is not defined: take it out of SECTIONS")
    return found


def errors() -> list[str]:
    """The public errors, in the order of their module."""
    names = ast.literal_eval(public("__all__").node.value)
    return [name for name in map(name_of, tree_of("quorate.errors").body) if name in names]


def members_of(cls: ast.ClassDef) -> Iterator[tuple[ast.stmt, str | None]]:
    """The attributes and methods of a class that users call, each with its docstring."""
    is_replicated = "quorate.replicated" in map(ast.unparse, cls.decorator_list)  # clients cannot read its fields
    made = next((node.body for node in cls.body if name_of(node) == "__init__"), [])
    for node, after in pairwise([*made, *cls.body, ast.Pass()]):
        name = name_of(node)
        if name is None or name.startswith("_") or name in INTERNAL.get(cls.name, ()):
            continue
        if isinstance(node, Function):
            if "overload" not in map(ast.unparse, node.decorator_list):
                yield node, ast.get_docstring(node)
        elif not is_replicated and (node in cls.body or ast.unparse(node).startswith("self.")):
            has_docstring = isinstance(after, ast.Expr) and isinstance(after.value, ast.Constant)
            yield node, inspect.cleandoc(after.value.value) if has_docstring else None


def paragraphs_of(title: str, docstring: str | None) -> list[str]:
    """The paragraphs of a docstring, each on one line."""
    if not docstring:
        raise Undocumented(f"{title} has no docstring: write one")
    return [" ".join(paragraph.split()) for paragraph in docstring.split("\n\n")]


def explain(error: str) -> tuple[list[str], list[str]]:
    """The description of an error, and its answers to the QUESTIONS."""
    paragraphs = paragraphs_of(error, ast.get_docstring(public(error).node))
    description, answers = paragraphs[: -len(QUESTIONS)], paragraphs[-len(QUESTIONS) :]
    if not description or tuple(answer.partition(": ")[0] for answer in answers) != QUESTIONS:
        raise Undocumented(f"end the docstring of {error} with the paragraphs {' and '.join(map(repr, QUESTIONS))}")
    return description, [answer.partition(": ")[2] for answer in answers]


# ------------------------------------------------------------------------------------------------------- signatures


def value_of(module: str, default: ast.expr) -> ast.expr:
    """A default as the number that it stands for: 30.0 for `INVOKE_SECONDS`, and the field's for `Limits().field`."""
    match default:
        case ast.Name(name) if (found := find(module, name)) and not isinstance(found.node, ast.ClassDef):
            return value_of(found.module, found.node.value)
        case ast.Attribute(owner, field):
            limits = find(module, ast.unparse(value_of(module, owner)).removesuffix("()"))
            if limits is not None:
                return next(node.value for node in limits.node.body if name_of(node) == field)
    return default


def signature_of(module: str, name: str, node: ast.stmt) -> str:
    """How a function is called, or the type of an attribute."""
    if not isinstance(node, Function):
        annotation = ast.unparse(node.annotation) if isinstance(node, ast.AnnAssign) else "Final"
        return name if annotation == "Final" else f"{name}: {annotation}"
    decorators = [ast.unparse(decorator) for decorator in node.decorator_list]
    returns = ast.unparse(node.returns)
    if "property" in decorators:
        return f"{name}: {returns}"
    if any(decorator.endswith("contextmanager") for decorator in decorators):
        returns = returns.replace("Iterator", "ContextManager")
    arguments = deepcopy(node.args)
    receiver = "cls" if "classmethod" in decorators else "self"
    for positional in (arguments.posonlyargs, arguments.args):
        positional[:] = [argument for argument in positional if argument.arg != receiver]
    arguments.defaults = [value_of(module, default) for default in arguments.defaults]
    arguments.kw_defaults = [default and value_of(module, default) for default in arguments.kw_defaults]
    is_awaited = isinstance(node, ast.AsyncFunctionDef) and not returns.startswith("Async")
    result = "" if node.name == "__init__" else f" -> {returns}"
    text = f"{'async ' * is_awaited}{name}({ast.unparse(arguments)}){result}"
    return re.sub(r"\b_(?=[A-Z])", "", text)  # type variables are private


# --------------------------------------------------------------------------------------------------------- the page


def entry(name: str) -> Iterator[str]:
    """The blocks that describe a function, or a class with its members."""
    module, node = public(name)
    yield f"### {name_of(node)}"
    if isinstance(node, Function):
        yield f"`{signature_of(module, node.name, node)}`"
    elif name in WITH_CONSTRUCTOR:
        constructor = next(member for member in node.body if name_of(member) == "__init__")
        yield f"`{signature_of(module, node.name, constructor)}`"
    body = tree_of(module).body
    docstring = body[body.index(node) + 1].value.value if isinstance(node, ast.Assign) else ast.get_docstring(node)
    yield from paragraphs_of(name, docstring)
    if "." in name:
        yield f"It is in `quorate.{name.rpartition('.')[0]}`."
    yield from list_of_members(name)


def list_of_members(name: str) -> Iterator[str]:
    """The blocks that describe the attributes and methods of a class."""
    module, node = public(name)
    members = list(members_of(node)) if isinstance(node, ast.ClassDef) else []
    if name in ADVANCED:
        by_name = {name_of(member): (member, docstring) for member, docstring in members}
        members = [by_name.pop(one) for one in EVERYDAY]
        members += by_name.values()
    earlier = members_of(public(SAME_MEMBERS[name]).node) if name in SAME_MEMBERS else ()
    described = {(name_of(member), docstring) for member, docstring in earlier}
    items, repeated = [], []
    for index, (member, docstring) in enumerate(members):
        if name in ADVANCED and index == len(EVERYDAY):
            items.append(f"\n{ADVANCED[name]}\n")
        if (name_of(member), docstring) in described:
            repeated.append(f"`{name_of(member)}`")
            continue
        only_reads = "quorate.reads" in map(ast.unparse, getattr(member, "decorator_list", ()))
        text = " ".join(paragraphs_of(f"{name}.{name_of(member)}", docstring))
        items.append(f"- `{signature_of(module, name_of(member), member)}`{' (read-only)' * only_reads}: {text}")
    if repeated:
        items.append(f"- {', '.join(repeated)}: As in `{SAME_MEMBERS[name]}`.")
    if items:
        yield "\n".join(items)


def section_of_errors() -> Iterator[str]:
    """The blocks that say what each error means for a retry."""
    yield from ("## Errors", "### Which errors are safe to retry", RETRIES.strip())
    for name in errors():
        description, answers = explain(name)
        bases = " and ".join(f"`{ast.unparse(base)}`" for base in public(name).node.bases)
        yield f"### {name}"
        yield " ".join([*description, f"It derives from {bases}."])
        yield "\n".join(f"- {question}: {answer}" for question, answer in zip(QUESTIONS, answers, strict=True))
        yield from list_of_members(name)


def page() -> str:
    """The whole page. Raises Undocumented."""
    sections = {**SECTIONS, "Errors": errors()}
    for name in ast.literal_eval(public("__all__").node.value):
        if not any(name in names for names in sections.values()):
            raise Undocumented(f"quorate.{name} is in no section: add it to SECTIONS")
    contents = ", ".join(f"[{title}](#{title.lower().replace(' ', '-')})" for title in sections)
    blocks = [INTRODUCTION.strip(), f"Sections: {contents}."]
    for title, names in SECTIONS.items():
        blocks += [f"## {title}", *([NOTES[title]] if title in NOTES else [])]
        blocks += [block for name in names for block in entry(name)]
    return "\n\n".join([*blocks, *section_of_errors()]) + "\n"


if __name__ == "__main__":
    try:
        PAGE.write_text(page())
    except Undocumented as error:
        raise SystemExit(f"Error: {error}") from None
    print(f"wrote {PAGE.relative_to(ROOT)}")
