"""The shape of the source, as a test: import direction, banned modules, sizes (docs/internals/architecture.md)."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterator, Sequence
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

from support.without_linux import LINUX_ONLY

SOURCE = Path(__file__).parents[2] / "src" / "quorate"
FILES = sorted(SOURCE.rglob("*.py"))

SERVICE_BASES = ("services.registry", "services.table")
INNER_PARTS = {
    "native.replica": "native.replica",
    "settings": "config",
    "objects.engine": "objects",
    **dict.fromkeys(SERVICE_BASES, "services"),
}
"""Modules with rules of their own, and the part with which others may import them."""

MAY_IMPORT: dict[str, set[str]] = {
    # The pure centre. Arrows point inward only.
    "errors": set(),
    "text": {"errors"},
    "contract": {"messages"},
    "exit_codes": set(),
    "features": set(),
    "host": {"errors"},
    "messages": {"errors"},
    "settings": {"errors", "messages"},
    "config": {"errors", "messages", "settings"},
    "locks": set(),
    "core": {"config", "errors", "messages"},
    "generals": set(),
    "native": set(),
    "objects": {"core", "errors", "messages", "native"},
    # Adapters: they know messages and the Protocols that they satisfy (`core.ports`), not the core's state.
    "auth": {"config", "core", "errors", "messages", "native"},
    "folders": {"auth", "config", "errors", "messages"},
    "net": {"auth", "config", "core", "errors", "messages", "native"},
    "state": {"errors", "messages", "native"},
    "persistence": {"config", "errors", "messages", "native"},
    "store": {"errors", "messages"},
    # What a service is built on. The rest of `services` loads services, among them classes.
    "services.registry": {"errors", "messages"},
    "services.table": {"core", "messages", "state"},
    "objects.engine": {"config", "core", "errors", "messages", "native", "objects", "state", *SERVICE_BASES},
    "services": {
        *("config", "core", "errors", "messages", "native", "objects"),
        *("state", "store"),
    },
    # Each service has a package. Its engine runs in the replicas.
    "redis": {"services"},
    "redis.rdb": set(),
    "redis.engine": {"config", "core", "errors", "messages", "native", "redis.rdb", "state"},
    "legacy": {"core", "objects", "redis.engine"},
    "files": {"files.protocol", "services"},
    "files.protocol": set(),
    "files.engine": {"core", "files.protocol", "services", "store"},
    "proofs": {
        *("auth", "config", "core", "errors", "folders", "messages", "objects", "services"),
    },
    "client": {
        *("auth", "config", "core", "errors", "folders", "messages", "native", "net", "objects", "proofs"),
    },
    "runtime": {
        *("auth", "native.replica", "config", "core", "errors", "folders", "messages", "native", "net", "services"),
        *("objects", "proofs", "persistence", "store"),
    },
    "native.replica": {"config", "core", "messages", "native"},
    "local": {"errors"},
    "monitor": {
        "auth",
        "client",
        "config",
        "core",
        "errors",
        "folders",
        "gateways",
        "messages",
        "net",
        "proofs",
        "runtime",
        "persistence",
    },
    # The laboratory. `lab.sim` and `runtime` drive the same core, and never meet.
    "lab": set(),
    "lab.sites": set(),
    "lab.relay": {"config", "folders", "lab.sites", "local"},
    "lab.adversary": {"auth", "client", "config", "core", "errors", "messages"},
    "lab.sim": {
        *("auth", "client", "native.replica", "config", "core", "errors", "lab.adversary", "messages", "native"),
        *("backup", "lab.sites", "net", "proofs", "services", "state", "persistence", "store"),
    },
    "lab.run_file": {"core", "errors", "lab.sim", "messages", "proofs"},
    "lab.page": {
        *("config", "core", "errors", "generals", "lab.adversary", "lab.attack", "lab.run_file", "lab.sim"),
        *("client", "local", "messages", "proofs"),
    },
    "lab.small_worlds": {"config", "core", "errors", "lab.sim", "messages"},
    "lab.twins": {"auth", "config", "core", "errors", "lab.sim", "messages"},
    "lab.campaign": {"errors", "lab.sim"},
    "lab.classroom": {"config", "core", "errors", "generals", "lab.adversary", "lab.sim", "messages"},
    "lab.attack": {
        *(
            "auth",
            "client",
            "config",
            "core",
            "errors",
            "folders",
            "lab.adversary",
            "lab.run_file",
            "lab.sim",
            "messages",
            "net",
        ),
        *("runtime", "services"),
    },
    "lab.chaos": {
        *("client", "config", "core", "errors", "folders", "lab.attack", "lab.sim", "local", "objects", "runtime"),
        *("admin", "batteries", "lab.relay", "messages", "native", "services", "persistence", "store"),
    },
    # Outermost: nothing but the command line imports them.
    "gateways": {"auth", "errors", "folders", "services.registry"},
    "http": {"batteries", "client", "errors", "gateways", "objects"},
    "redis.gateway": {
        *("client", "config", "core", "errors", "folders", "gateways", "messages", "native", "redis.engine"),
        "services.registry",
    },
    "redis.text": {"errors"},
    "redis.tools": {"messages", "redis.engine", "redis.text", "services"},
    "redis.lab": {"admin", "client", "errors", "lab.attack", "lab.chaos", "lab.sim", "redis.engine", "redis.tools"},
    "redis.migration": {"errors", "gateways", "messages", "redis.engine", "redis.gateway", "redis.rdb"},
    "files.large_reads": {"client", "files.protocol", "store"},
    "files.client": {"client", "errors", "files.large_reads", "files.protocol"},
    "files.calling": {"errors", "files.client", "files.protocol"},
    "files.mount_points": {"errors"},
    "files.fuse": {
        *("client", "errors", "files.calling", "files.client", "files.journals", "files.mount_points"),
        "files.protocol",
    },
    "files.nfs": {"errors", "files.client", "files.mount_points", "files.protocol", "gateways"},
    "files.journals": set(),
    "files.paths": {
        *("client", "errors", "files.calling", "files.client", "files.journals", "files.protocol", "services"),
        "store",
    },
    "files.fsspec": {
        *("client", "errors", "files.client", "files.fsspec_files", "files.fsspec_mapper", "files.paths"),
        "files.fsspec_names",
        "files.protocol",
    },
    "files.fsspec_mapper": set(),
    "files.fsspec_names": set(),
    "files.fsspec_files": {"client", "files.client", "files.paths"},
    "files.text": {"errors", "files.protocol"},
    "files.history": {"core", "files.engine", "files.journals", "files.protocol", "files.timeline", "store"},
    "files.timeline": {"core"},
    "files.tools": {"files.protocol"},
    "files.lab": {"errors", "files.protocol", "lab.attack", "lab.sim"},
    "backup": {
        *("auth", "client", "config", "core", "errors", "folders", "messages", "runtime"),
        *("objects", "proofs", "services", "persistence", "store"),
    },
    "admin": {
        *("auth", "backup", "client", "config", "core", "errors", "folders", "local", "messages", "monitor", "net"),
        *("objects", "runtime", "services"),
    },
    "cli": {
        *("files.fuse", "files.paths", "files.protocol", "admin", "http"),
        *("auth", "backup", "client", "config", "core", "errors", "folders", "gateways", "generals", "local"),
        *("lab.adversary", "lab.attack", "lab.campaign", "lab.chaos", "lab.classroom", "lab.page"),
        *(
            *("files.client", "files.nfs", "files.text"),
            *("lab.relay", "lab.run_file", "lab.sites"),
            "lab.sim",
            "lab.small_worlds",
            "lab.twins",
            "messages",
            "monitor",
            "native",
            "net",
            "objects",
            "proofs",
            "redis.engine",
            "redis.gateway",
            "redis.migration",
            "runtime",
            "services",
        ),
    },
    "__main__": {"cli"},
    "blocking": {"batteries"},
    "batteries": {"errors", "client", "objects"},
    "testing": {"auth", "batteries", "client", "config", "core", "errors", "messages", "objects", "proofs", "services"},
    "pytest_plugin": {"testing"},
    "__init__": {
        *("batteries", "client", "config", "core", "errors", "objects", "services", "state"),
        *("proofs", "store"),
    },
}
"""Which part of the package may import which. A new part has to be given its place here."""
COMMON = {"text", "contract", "exit_codes", "features", "host", "locks"}
"""Every part may import these."""

LAYERS_OF_OBJECTS = [
    *("values", "validation", "json", "wire", "containers", "determinism", "declaration"),
    *("code", "schema", "storage", "coordination", "proxy", "engine"),
]
"""Each folder of `objects` imports only those before it. The loose modules come before all."""

DOORS_TO_LEGACY = {
    ("objects/code/versions.py", "_brings_back_module"),
    ("objects/engine/arguments.py", "read_arguments"),
    ("objects/engine/class_registry.py", "_with_checks"),
    ("objects/engine/service.py", "_method_in_format_2"),
    ("objects/engine/service.py", "_run_in_format_2"),
    ("objects/schema/migrations.py", "_note_migrations"),
    ("objects/engine/execution.py", "_fields"),
    ("objects/engine/inspection.py", "describe_classes"),
    ("objects/values/codec.py", "read_arguments"),
    ("redis/engine/scripts/script_runs.py", "_run_old"),
}
"""The only functions that import `legacy`, and so the only imports that point outward."""

COMMANDS_OF_THE_LABORATORY = ("cli/laboratory/", "cli/up.py", "cli/status.py")
"""`up --lab` starts a laboratory, and `status` says who is a traitor there."""

CORE_PORTS = {"ports", "quorum"}
MAY_IMPORT_OF_CORE: dict[str, set[str]] = {
    "auth": CORE_PORTS,
    "net": CORE_PORTS,
    **dict.fromkeys(["services", *INNER_PARTS], CORE_PORTS),
    "redis.engine": CORE_PORTS,
    "files.engine": CORE_PORTS,
    "client": {*CORE_PORTS, "estimates", "sessions"},
    "objects": CORE_PORTS,
    "proofs": {*CORE_PORTS, "attestation", "new_view"},
    "admin": {*CORE_PORTS, "agreed_time"},
    "cli": CORE_PORTS,
    "redis.gateway": CORE_PORTS,
    "monitor": {*CORE_PORTS, "agreed_time"},
    "backup": {
        *CORE_PORTS,
        "access",
        "administration",
        "agreed_time",
        "approvals",
        "checkpoints",
        "context",
        "execution",
        "guard",
        "log",
        "members",
        "reconfiguration",
        "replay",
        "replica",
        "state",
        "tables",
        "vouchers",
    },
    "__init__": CORE_PORTS,
    "lab.adversary": {*CORE_PORTS, "effects", "new_view", "replica"},
    "runtime": {
        *CORE_PORTS,
        *("effects", "meter", "replay", "replica", "reserve", "sessions", "tables"),
        *("context", "guard", "stuck"),  # an interrupt comes in the middle of a turn, so it cannot go through `Replica`
    },
    "native.replica": {
        *CORE_PORTS,
        *("attestation", "context", "effects", "execution", "log", "replica", "report", "tables"),
    },
}
"""Which modules of the core the others may know. The simulator looks inside: it judges."""

BANNED_IN_RULES = {
    *("asyncio", "datetime", "logging", "os", "random", "secrets", "select", "signal", "socket", "subprocess", "sys"),
    *("threading", "time", "uuid", "uvloop", "concurrent", "multiprocessing", "pathlib"),
}
RULES = ["core", "messages", "files.engine", "files.protocol", "locks"]

LINES_MAX = 600
"""A file has one job. Where a job needs more lines than this, it is more than one."""
FUNCTION_LINES_MAX = 40
LONGER_FUNCTIONS = {
    ("core/context.py", "__init__"): "the state of a replica, each field with what it means, stands in one place",
}
"""What is past a limit, and why. An entry that is not needed any more has to go."""


@cache
def tree_of(path: Path) -> ast.Module:
    return ast.parse(path.read_text())


@cache
def nodes_of(path: Path) -> list[ast.AST]:
    return list(ast.walk(tree_of(path)))


def name_of(path: Path) -> str:
    return path.relative_to(SOURCE).as_posix()


def part_of(path: Path) -> str:
    """The part of the package that a file belongs to."""
    return part_named(path.relative_to(SOURCE).with_suffix("").parts)


def part_named(names: Sequence[str]) -> str:
    """The part of a module: `core`, or one of the laboratory's or a service's, as `lab.sim`."""
    is_divided = names[0] in ("lab", "redis", "files") and names[1:2] not in ([], ("__init__",))
    return ".".join(names[:2]) if is_divided or ".".join(names[:2]) in INNER_PARTS else names[0]


@cache
def imports_of(path: Path) -> tuple[str, ...]:
    """All modules that a file imports, dotted; `from quorate import x` as `quorate.x`."""
    return tuple(_imports_of(path))


def _imports_of(path: Path) -> Iterator[str]:
    for node in nodes_of(path):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{name_of(path)}: imports are absolute"
            assert node.module is not None
            if node.module in ("quorate", "quorate.core", "quorate.core.suspicion", "quorate.lab", "quorate.redis"):
                yield from (f"{node.module}.{alias.name}" for alias in node.names)
            else:
                yield node.module


def of_package(path: Path) -> Iterator[list[str]]:
    """The imports from this package, split at the dots, without `quorate` itself."""
    for module in imports_of(path):
        if module.startswith("quorate."):
            yield module.split(".")[1:]


def test_every_part_has_its_place() -> None:
    assert {part_of(path) for path in FILES} <= set(MAY_IMPORT)


def test_arrows_point_inward() -> None:
    """docs/internals/architecture.md: who may import whom."""
    for path in FILES:
        part = part_of(path)
        for module in of_package(path):
            imported = part_named(module)
            is_allowed = {imported, INNER_PARTS.get(imported)} & (MAY_IMPORT[part] | COMMON | {part, "legacy"})
            assert is_allowed, f"{name_of(path)} imports quorate.{'.'.join(module)}"


def test_legacy_is_imported_only_inside_its_doors() -> None:
    found = {
        (name_of(path), getattr(statement, "name", "its top level"))
        for path in FILES
        if part_of(path) != "legacy"
        for top in tree_of(path).body
        if not is_for_annotations(top)
        for statement in (top.body if isinstance(top, ast.ClassDef) else [top])
        for node in ast.walk(statement)
        if isinstance(node, ast.Import | ast.ImportFrom)
        and re.search(r"quorate(\.| import .*)legacy", ast.unparse(node))
    }
    assert found == DOORS_TO_LEGACY


def layer_in_objects(names: Sequence[str]) -> int:
    return LAYERS_OF_OBJECTS.index(names[1]) if set(names[1:2]) & set(LAYERS_OF_OBJECTS) else -1


def test_the_folders_of_objects_are_layers() -> None:
    files = [path.relative_to(SOURCE) for path in FILES if name_of(path).startswith("objects/")]
    assert {path.parts[1] for path in files if len(path.parts) > 2} == set(LAYERS_OF_OBJECTS)
    for path in files:
        for module in of_package(SOURCE / path):
            if module[0] == "objects":
                assert layer_in_objects(module) <= layer_in_objects(path.parts), f"{path} imports {'.'.join(module)}"


def test_few_modules_lie_loose() -> None:
    assert len(list(SOURCE.glob("*.py"))) <= 10
    assert len(list((SOURCE / "objects").glob("*.py"))) <= 6


def test_no_arrow_between_the_parts_leads_back() -> None:
    left = dict(MAY_IMPORT)
    while left:
        free = {part for part, needed in left.items() if not needed & set(left)}
        assert free, f"a circle among {sorted(left)}"
        left = {part: needed for part, needed in left.items() if part not in free}


def test_an_engine_knows_no_client_and_no_gateway() -> None:
    """What replicas execute must not depend on how it reached them."""
    engines = [part for part in MAY_IMPORT if part.endswith(".engine")]
    assert engines
    for engine in engines:
        assert not {part for part in MAY_IMPORT[engine] if part in ("client", "net") or "gateway" in part}, engine


def test_the_cores_state_is_its_own() -> None:
    """Adapters know the Protocols that they satisfy; only the composition root makes a replica."""
    for path in FILES:
        if (part := part_of(path)) in MAY_IMPORT_OF_CORE:
            for module in of_package(path):
                if module[0] == "core":
                    assert module[1] in MAY_IMPORT_OF_CORE[part], f"{name_of(path)} imports {'.'.join(module)}"


def test_the_laboratory_is_no_part_of_production() -> None:
    """Only the commands that open it, and the services' workloads for it, import anything of it."""
    for path in FILES:
        if "lab" not in path.relative_to(SOURCE).parts and not name_of(path).startswith(COMMANDS_OF_THE_LABORATORY):
            assert "lab" not in {module[0] for module in of_package(path)}, name_of(path)


def test_commands_connect_through_one_function() -> None:
    """`admin.connecting.connect` has no default timeout, so no command can ignore its `--timeout`."""
    for path in FILES:
        if part_of(path) in ("cli", "admin") and name_of(path) != "admin/connecting.py":
            imported = (node for node in nodes_of(path) if isinstance(node, ast.ImportFrom))
            names = {f"{node.module}.{alias.name}" for node in imported for alias in node.names}
            names |= {ast.unparse(node) for node in nodes_of(path) if isinstance(node, ast.Attribute)}
            ways = {name for name in names if name.endswith((".connect", ".connect_sync"))}
            assert ways <= {"quorate.admin.connecting.connect"}, name_of(path)


def session_files() -> list[Path]:
    """The client's session and what it uses of its own part."""
    found, unread = [], ["session"]
    while unread:
        path = SOURCE / "client" / f"{unread.pop()}.py"
        if path not in found:
            found.append(path)
            unread += [module[1] for module in of_package(path) if module[0] == "client"]
    return found


RULE_FILES = [path for path in FILES if part_of(path) in RULES] + session_files()


def test_the_session_knows_rules_and_keys_alone() -> None:
    """The client's rules are pure as the core is: no sockets, no files, no clock of their own."""
    for path in session_files():
        named = {module[0] for module in of_package(path)}
        assert named <= {"auth", "client", "config", "core", "errors", "messages"}, name_of(path)


def test_the_rules_are_pure() -> None:
    """No clocks, no randomness, no I/O, no threads: data in, data out."""
    for path in RULE_FILES:
        used = {module.split(".")[0] for module in imports_of(path)}
        assert not used & BANNED_IN_RULES, f"{name_of(path)}: {used & BANNED_IN_RULES}"
        assert "host" not in {module[0] for module in of_package(path)}, name_of(path)
        third_party = used - {"quorate", "msgspec"} - sys.stdlib_module_names
        assert not third_party, f"{name_of(path)}: {third_party}"
        names = {node.id for node in nodes_of(path) if isinstance(node, ast.Name)}
        assert not names & {"open", "input", "print", "id", "hash", "globals", "breakpoint"}, name_of(path)


def test_nothing_in_the_core_imports_in_a_circle() -> None:
    """Inside the core, imports follow the paper's order."""
    files = {path: path.relative_to(SOURCE).with_suffix("").parts for path in FILES if part_of(path) == "core"}
    graph = {
        ".".join(parts): {".".join(module) for module in of_package(path)} - type_only(path)
        for path, parts in files.items()
    }
    while graph:
        free = {name for name, needed in graph.items() if not needed & set(graph)}
        assert free, f"a circle among {sorted(graph)}"
        graph = {name: needed for name, needed in graph.items() if name not in free}


def test_nothing_in_a_gateway_imports_in_a_circle() -> None:
    """Not even for annotations: a module says with a Protocol what it needs of the one above it."""
    graph = {
        ".".join(path.relative_to(SOURCE).with_suffix("").parts): {".".join(module) for module in of_package(path)}
        for path in FILES
        if part_of(path).endswith(".gateway")
    }
    assert graph
    TopologicalSorter(graph).prepare()  # raises CycleError, which names the circle


def is_for_annotations(node: ast.stmt) -> bool:
    return isinstance(node, ast.If) and isinstance(node.test, ast.Name) and node.test.id == "TYPE_CHECKING"


def type_only(path: Path) -> set[str]:
    """Modules of the core that a file imports for its annotations alone."""
    found: set[str] = set()
    for node in tree_of(path).body:
        if is_for_annotations(node):
            for inner in ast.walk(node):
                if isinstance(inner, ast.ImportFrom) and inner.module and inner.module.startswith("quorate.core."):
                    found.add(inner.module.removeprefix("quorate."))
    return found


def test_nothing_unpickles_or_evaluates() -> None:
    """Nothing unpickles what came off a wire; nothing runs text as code."""
    for path in FILES:
        used = {module.split(".")[0] for module in imports_of(path)}
        assert not used & {"pickle", "marshal", "shelve", "dill", "cloudpickle", "tests"}, name_of(path)
        called = {
            node.func.id for node in nodes_of(path) if isinstance(node, ast.Call) and isinstance(node.func, ast.Name)
        }
        assert not called & {"eval", "exec", "compile", "__import__"}, name_of(path)


def test_source_knows_nothing_of_tests_and_owes_nothing() -> None:
    """No import from tests, and no note of what is still to be done: that is what issues are for."""
    for path in FILES:
        of_tests = {"tests", "hypothesis", "conftest"} | (set() if path.name == "pytest_plugin.py" else {"pytest"})
        assert not {module.split(".")[0] for module in imports_of(path)} & of_tests, name_of(path)
        for number, line in enumerate(path.read_text().splitlines(), start=1):
            assert not any(mark in line for mark in ("TO" + "DO", "FIX" + "ME", "XX" + "X:")), (
                f"{name_of(path)}:{number}"
            )


def test_only_one_module_uses_what_only_linux_has() -> None:
    """`os.fsync` counts too, because on macOS it does not reach the disk."""
    for path in FILES:
        if name_of(path) == "host/system.py" or part_of(path) == "files.fuse":
            continue
        portable = (
            {"ctypes"} if name_of(path) == "objects/determinism/interception.py" else set()
        )  # it calls only CPython
        assert not ({"ctypes", "termios"} - portable) & set(imports_of(path)), name_of(path)
        names = {
            f"{node.value.id}.{node.attr}"
            for node in nodes_of(path)
            if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name)
        }
        assert not names & {*LINUX_ONLY, "os.fsync"}, f"{name_of(path)}: use quorate.host.system"
        constants = (str(node.value) for node in nodes_of(path) if isinstance(node, ast.Constant))
        assert not any(text.startswith("/proc/") for text in constants), f"{name_of(path)}: use quorate.host.system"


def test_state_formats_are_compared_with_named_features() -> None:
    for path in FILES:
        for node in nodes_of(path):
            sides = [node.left, *node.comparators] if isinstance(node, ast.Compare) else []
            values = (value for side in sides for value in getattr(side, "elts", [side]))
            if any(isinstance(value, ast.Constant) and type(value.value) is int for value in values):
                is_of_format = any(name in ast.unparse(node) for name in ("state_format", "format_in_force"))
                assert not is_of_format, f"{name_of(path)}:{node.lineno}: use a name from quorate.features"


def test_files_can_be_read_in_one_sitting() -> None:
    """Past the limit, split by what it is about."""
    for path in FILES:
        assert len(path.read_text().splitlines()) <= LINES_MAX, name_of(path)


def longer_functions() -> set[tuple[str, str]]:
    return {
        (name_of(path), node.name)
        for path in FILES
        for node in nodes_of(path)
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        and node.end_lineno is not None
        and node.end_lineno - node.lineno + 1 - lines_of_docstring(node) > FUNCTION_LINES_MAX
    }


def lines_of_docstring(node: ast.FunctionDef | ast.AsyncFunctionDef) -> int:
    """A command's docstring is its help: it may be long."""
    first = node.body[0]
    return first.end_lineno - first.lineno + 1 if ast.get_docstring(node) and first.end_lineno else 0


def test_functions_do_one_thing() -> None:
    """Up to 20 lines, 40 at most; each exception with its reason, and none that is not needed."""
    assert longer_functions() == set(LONGER_FUNCTIONS)


def test_every_module_says_what_it_is_for() -> None:
    """The first thing in a file is its docstring."""
    silent = [name_of(path) for path in FILES if not ast.get_docstring(tree_of(path))]
    assert silent == []
