"""Static analysis that finds non-determinism in replicated classes.

It covers the methods and defaults of replicated classes and their bases, and the functions and variables that these use
in any of the service's files. It reports behaviour that varies by machine, process or restart. It can miss problems, so
`quorate check` also runs the methods.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Final, NamedTuple

from quorate.objects.determinism.outline import Function, Outline, tree_of


class Finding(NamedTuple):
    """A possible source of non-determinism, with its location and remedy."""

    line: int
    place: str
    """The method, as `Account.deposit`."""
    reason: str
    remedy: str
    file: str = ""
    """The file's path, relative to the import root."""
    is_sure: bool = False
    """Whether it is wrong whenever that line runs, so that new code is refused."""

    def __str__(self) -> str:
        return f"{self.place} {self.reason}: {self.remedy}"

    def located(self) -> str:
        """The finding after its file and line."""
        return f"{self.file}:{self.line}: {self}"


_CLOCK: Final = ("reads the clock of the machine", "call quorate.now() in a method")
_CHANCE: Final = ("draws random numbers of its own", "call quorate.random() in a method")
"""Like `_CLOCK`, this applies only where values are not agreed (`objects.determinism.agreed_values`), such as at
import."""
_ENTROPY: Final = ("draws random numbers from the machine", "use quorate.uuid() or `random`, or pass the value")
_OUTSIDE: Final = ("looks outside of the cluster", "find it out before the call, and pass it as an argument")
_WAITS: Final = ("waits, and all replicas with it", "return, and let the client call again")
_ADDRESS: Final = ("uses something that differs from process to process", "use a field, or hashlib for a hash")
_DIGITS: Final = (
    "computes with a function whose last digit differs between machines",
    "round the result, or use integers",
)
_CONTEXT: Final = (
    "changes the context of decimal, which is no part of the state and is lost at a restart",
    "use `with localcontext()`, or set it at the top of the module",
)
_INEXACT: Final = (
    *("sin", "cos", "tan", "asin", "acos", "atan", "atan2", "sinh", "cosh", "tanh", "exp", "exp2", "expm1"),
    *("log", "log2", "log10", "log1p", "pow", "cbrt", "gamma", "lgamma", "erf", "erfc"),
)
"""Functions of `math` whose last digit differs between machines."""

_NAMES: Final = {
    **dict.fromkeys(("time", "datetime.datetime.now", "datetime.datetime.utcnow", "datetime.datetime.today"), _CLOCK),
    **dict.fromkeys(("datetime.date.today", "calendar.timegm"), _CLOCK),
    "random": _CHANCE,
    **dict.fromkeys(("secrets", "uuid.uuid1", "uuid.uuid4", "os.urandom", "numpy.random"), _ENTROPY),
    **dict.fromkeys(("time.sleep", "asyncio.sleep"), _WAITS),
    **dict.fromkeys(("os", "socket", "platform", "getpass", "locale", "sys", "pathlib", "glob", "shutil"), _OUTSIDE),
    **dict.fromkeys(("subprocess", "threading", "multiprocessing", "tempfile", "sqlite3", "shelve"), _OUTSIDE),
    **dict.fromkeys(("urllib", "http", "requests", "httpx", "aiohttp", "open", "input"), _OUTSIDE),
    **dict.fromkeys(("id", "hash", "object", "globals", "locals", "gc", "inspect"), _ADDRESS),
    **dict.fromkeys(("time.process_time", "time.thread_time", "time.process_time_ns", "time.thread_time_ns"), _ADDRESS),
    **dict.fromkeys([f"math.{name}" for name in _INEXACT], _DIGITS),
    **dict.fromkeys(("sys.stdout", "sys.stderr")),
}
"""(reason, remedy) by function or module name. The longest matching name wins."""
_SURE: Final = re.compile(
    r"open|input|time\.sleep|uuid\.uuid[14]|secrets\.(token_\w+|choice|rand\w+)|platform\.node|getpass\.getuser"
    r"|os\.(environ\b.*|getenv|urandom|getp?pid|getcwd|listdir|scandir|walk|stat|uname|system|path\.(exists|isfile|isdir))"
    r"|socket\.(gethostname|create_connection)|subprocess\.(run|call|check_\w+|Popen)|urllib\.request\.urlopen"
    r"|(requests|httpx)\.(get|post|put|patch|delete|request)"
    r"|sys\.argv\b.*|threading\.get_(ident|native_id)|multiprocessing\.current_process"
    r"|tempfile\.(mk[sd]?temp|gettempdir|NamedTemporaryFile|TemporaryDirectory)|time\.(process|thread)_time(_ns)?"
    r"|sqlite3\.connect|shelve\.open"
)
"""The names that have no harmless use in a call. Others do, as `os.path.join` and `http.HTTPStatus`."""
_SURE_AT_IMPORT: Final = re.compile(
    r"(os\.environ|sys\.argv)\b.*|(os\.(getenv|urandom|getp?pid|getcwd)|socket\.gethostname|platform\.node"
    r"|getpass\.getuser|uuid\.uuid[14]|secrets\.token_\w+|datetime\.(datetime\.(utc)?now|date(time)?\.today)"
    r"|time\.(time|monotonic|perf_counter)(_ns)?)\(\)"
)
"""The names and calls that make a constant differ between processes. A file may be equal at all replicas."""
_CONVERSIONS: Final = frozenset({"int", "float", "str", "bool", "set", "frozenset", "list", "tuple", "decimal.Decimal"})
_OUTPUT: Final = re.compile(r"print|.*\.(debug|info|warning|error|exception|critical|log)")
_PLAIN: Final = re.compile(r"[\[{]|(collections\.)?(list|dict|set|deque|defaultdict|Counter|OrderedDict)\(")
"""The start of an expression that makes a plain collection. A library's object, such as a metric, may be changed."""
_NOT_IN_CALLS: Final = re.compile(r"(static|class)method|__(hash|deepcopy|del)__")
_SHOW_ORDER: Final = frozenset(
    {"list", "tuple", "iter", "next", "enumerate", "zip", "map", "filter", "str", "repr", "dict.fromkeys", "reversed"}
)
"""Functions whose result depends on the iteration order of their argument."""
_HIDE_ORDER: Final = frozenset({"sorted", "sum", "min", "max", "len", "any", "all", "set", "frozenset"})
_STILL_SETS: Final = frozenset({"union", "intersection", "difference", "symmetric_difference", "copy"})
MUTATORS: Final = frozenset(
    {"append", "extend", "insert", "add", "update", "pop", "popitem", "remove", "discard", "clear", "setdefault"}
    | {"sort", "reverse", "appendleft", "extendleft", "popleft", "rotate", "move_to_end", "subtract"}
)
_OF_COLLECTIONS: Final = frozenset({*dir(dict), *dir(list), *dir(set)})
_HOOKS: Final = ("__init__", "__post_init__", "__attrs_post_init__", "model_post_init")
_FROZEN: Final = re.compile(r"\bfrozen\b(?!\W+False)|\bNamedTuple\b")
_NOT_OUTSIDE: Final = "use a field, or a function with functools.cache for a cache"
_OPT_OUT: Final = "or put `@quorate.local_values` above the class, if this affects no result or field"
_A_COPY: Final = "but a value that was stored or sent is a copy"
_ORDER: Final = ("depends on the order of a set, which differs from process to process", "use sorted(...)")


def examine(source: str | bytes) -> list[Finding]:
    """Return the findings in one source file, in line order. Raises SyntaxError. The bytes of a file may begin with a
    byte-order mark, and may name their encoding."""
    return examine_files({"": source})


def examine_files(sources: Mapping[str, str | bytes]) -> list[Finding]:
    """Return the findings in all of a service's files. *sources* is keyed by path."""
    found = {finding for module, cls in replicated_classes(sources) for finding in _examine_class(module, cls, set())}
    return sorted(found, key=lambda finding: (finding.file, finding))


def mistakes_in(sources: Mapping[str, bytes]) -> list[Finding]:
    """Return the findings that are sure. Files with syntax errors are left to the import."""
    parsed = {}
    for file, source in sources.items():
        with suppress(SyntaxError, ValueError, RecursionError):
            tree_of(source)
            parsed[file] = source
    return [
        one if one.remedy == _NOT_OUTSIDE else one._replace(remedy=f"{one.remedy}; {_OPT_OUT}")
        for one in examine_files(parsed)
        if one.is_sure
    ]


def replicated_classes(sources: Mapping[str, str | bytes]) -> list[tuple[Outline, ast.ClassDef]]:
    """The replicated classes that these files declare, each with its file."""
    modules: dict[str, Outline] = {}
    outlines = [Outline(file, source, modules) for file, source in sources.items()]
    return [(module, cls) for module in outlines for cls in module.replicated()]


def listed_fields(sources: Mapping[str, str | bytes], name: str) -> set[str]:
    """Return the set-valued fields of the class *name* that its methods iterate over unsorted."""
    listed: set[str] = set()
    for module, cls in replicated_classes(sources):
        if cls.name == name:
            list(_examine_class(module, cls, listed))
    return listed


def _examine_class(module: Outline, cls: ast.ClassDef, listed: set[str]) -> Iterator[Finding]:
    """Yield the findings in a class's methods and the functions they call. Set fields that are iterated are added to
    *listed*."""
    fields: dict[str, str] = {}
    titles: dict[Function, str] = {}
    waiting: list[tuple[Outline, Function]] = []
    for home, known in module.lineage(cls):
        for node in known.body:
            if isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name):
                fields.setdefault(node.target.id, ast.unparse(node.annotation))
                for default in _default_of(known, node):
                    titles[default] = default.name
                    waiting.append((home, default))
            elif isinstance(node, Function):
                titles[node] = f"{known.name}.{node.name}"
                waiting.append((home, node))
    assignments = (node for _, known in module.lineage(cls) for node in known.body if isinstance(node, ast.Assign))
    fields = {ast.unparse(target): "" for node in assignments for target in node.targets} | fields
    decorators = (home.name_of(one) for home, known in module.lineage(cls) for one in known.decorator_list)
    is_local = "quorate.local_values" in decorators
    unagreed = {one for one in titles if is_local or one.name.removeprefix("upgrade_") in fields.keys() - {one.name}}
    certain = [one for one in titles if _runs_in_calls(one) and (one.name.isidentifier() or type(one) is _Constant)]
    readers: dict[Function, tuple[_Reader, list[Finding]]] = {}
    while waiting:
        home, function = waiting.pop()
        is_agreed = function not in unagreed and not isinstance(function, _Constant)
        reader = _Reader(home, function, titles[function], fields)
        readers[function] = reader, list(reader.read(is_agreed=is_agreed, is_local=is_local))
        listed |= reader.listed
        for home, called in reader.called:
            if called not in titles or not (is_agreed or called in unagreed):
                titles.setdefault(called, f"{titles[function].removesuffix(',')}, by {called.name},")
                unagreed |= set() if is_agreed else {called}
                waiting.append((home, called))
    opaque = {one for one, (reader, _) in readers.items() if isinstance(one, _Constant) and not reader.is_data()}
    certain = [one for one in certain if one not in opaque]
    for function in certain:  # other functions are reached by a guess, or called at import
        reached = dict.fromkeys(readers[function][0].called_by_name)
        certain += [one for one in reached if one not in certain and one not in opaque and _runs_in_calls(one)]
    for function, (_, findings) in readers.items():
        yield from (one._replace(is_sure=one.is_sure and function in certain) for one in findings)


def _runs_in_calls(function: Function) -> bool:
    """Whether a method or a helper is sure to be under the rules of a call. A class method may be only for clients."""
    return not any(map(_NOT_IN_CALLS.fullmatch, (function.name, *map(ast.unparse, function.decorator_list))))


class _Constant(ast.FunctionDef):
    """An expression that is evaluated at import, wrapped as a function."""


class _Reader:
    """Analyses one function for non-determinism."""

    def __init__(self, module: Outline, function: Function, title: str, fields: dict[str, str]) -> None:
        self._module, self._function, self._title, self._fields = module, function, title, fields
        self._is_of_value = function.name in _HOOKS or any(function in cls.body for _, cls in module.records)
        arguments = [*function.args.posonlyargs, *function.args.args, *function.args.kwonlyargs]
        self._sets = {one.arg for one in arguments if one.annotation and _is_set_type(ast.unparse(one.annotation))}
        self._locals = {one.arg for one in arguments}
        for node in ast.walk(function):
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
                self._locals.add(node.id)
            elif isinstance(node, ast.arg | ast.MatchAs | ast.MatchStar | Function) and node is not function:
                self._locals.add(getattr(node, "arg", None) or getattr(node, "name", ""))
        self._contexts: set[str] = set()
        """Local variables that hold the `decimal` context."""
        for node in ast.walk(function):
            if isinstance(node, ast.Assign):
                names = {target.id for target in node.targets if isinstance(target, ast.Name)}
                self._sets |= names if self._is_set(node.value) else set()
                self._contexts |= names if self._calls(node.value, "decimal.getcontext") else set()
        self._has_own_context = any(self._calls(node, "decimal.localcontext") for node in ast.walk(function))
        self.called: list[tuple[Outline, Function]] = []
        self.called_by_name: list[Function] = []
        self.listed: set[str] = set()
        """Set-valued fields whose iteration order is observable."""
        self._shown = {id(part) for node in ast.walk(function) if _only_shows(node) for part in ast.walk(node)}
        """Ids of the nodes that are only printed or logged."""
        self._hidden: set[int] = set()
        """Ids of the comprehensions whose order cannot affect the result."""
        self._inner: set[int] = set()
        """Ids of nodes that are the prefix of a longer name, like `os.environ` in `os.environ.get`."""

    def read(self, *, is_agreed: bool, is_local: bool) -> Iterator[Finding]:
        """Yield the findings in the function's defaults and body. With *is_agreed*, the body may use clocks."""
        defaults = filter(None, (*self._function.args.defaults, *self._function.args.kw_defaults))
        for statement in (*defaults, *self._function.body):
            harmless = (_CLOCK[1], _CHANCE[1]) if is_agreed and statement in self._function.body else ()
            for node in ast.walk(statement):
                if isinstance(node, ast.Attribute):
                    self._inner.add(id(node.value))
                    self.called += self._methods_of_records(node)
                for reason, remedy in self._doubts(node):
                    line = getattr(node, "lineno", self._function.lineno)
                    if remedy not in harmless:
                        is_sure = statement in self._function.body and self._is_sure(node, is_local)
                        yield Finding(line, self._title, reason, remedy, self._module.file, is_sure)

    def _is_sure(self, node: ast.AST, is_local: bool) -> bool:
        match node:
            case ast.Attribute() | ast.Name():
                calls = (one for one in ast.walk(self._function) if isinstance(one, ast.Call) and one.func is node)
                name, call = self._module.name_of(node), "".join(map(ast.unparse, calls))
                if isinstance(self._function, _Constant):
                    return not is_local and bool(_SURE_AT_IMPORT.fullmatch(f"{name}()" if call else name))
                return not is_local and bool(_SURE.fullmatch(name)) and ":memory:" not in call
            case ast.Global():
                return not self._locals.isdisjoint(node.names)
            case ast.Call(func=ast.Name(id="next"), args=[first, *_]):
                return self._is_variable(first)
            case ast.Call(func=ast.Attribute(value=changed, attr=name)) if name in MUTATORS:
                return self._is_plain(changed)
            case (
                ast.Assign(targets=[ast.Subscript(value=changed)]) | ast.AugAssign(target=ast.Subscript(value=changed))
            ):
                return self._is_plain(changed)
        return False

    def is_data(self) -> bool:
        """Whether a constant is what it has read from the machine, and not a logger or a client made with that."""
        nodes = list(ast.walk(self._function))
        names = {self._module.name_of(node.func) for node in nodes if isinstance(node, ast.Call)} - {"", *_CONVERSIONS}
        return ast.Lambda not in map(type, nodes) and all(_SURE_AT_IMPORT.fullmatch(f"{name}()") for name in names)

    def _is_variable(self, node: ast.expr) -> bool:
        return (found := self._definition_of(node)) is not None and isinstance(found[1], ast.Assign | ast.AnnAssign)

    def _is_plain(self, node: ast.expr) -> bool:
        value = getattr((self._definition_of(node) or (None, None))[1], "value", None)
        return value is not None and bool(_PLAIN.match(ast.unparse(value)))

    def _doubts(self, node: ast.AST) -> Iterator[tuple[str, str]]:
        match node:
            case ast.Call():
                yield from self._of_call(node)
            case ast.Attribute() | ast.Name() if isinstance(node.ctx, ast.Load) and id(node) not in self._inner:
                yield from self._of_name(node)
            case ast.For() | ast.AsyncFor() if self._is_set(node.iter):
                yield self._order_of(node.iter)
            case ast.ListComp() | ast.DictComp() | ast.GeneratorExp() if id(node) not in self._hidden:
                yield from (self._order_of(part.iter) for part in node.generators if self._is_set(part.iter))
            case ast.Compare() if any(isinstance(one, ast.Is | ast.IsNot) for one in node.ops):
                copies = self._without_identity([node.left, *node.comparators])
                yield from ((f"compares with {ast.unparse(one)} by `is`, {_A_COPY}", "use ==") for one in copies)
            case ast.Starred() | ast.FormattedValue() if self._is_set(node.value):
                yield self._order_of(node.value)
            case ast.Global() | ast.Nonlocal():
                yield self._outside(", ".join(node.names))
            case ast.Assign():
                yield from (doubt for target in node.targets for doubt in self._of_target(target))
            case ast.AugAssign() | ast.AnnAssign():
                yield from self._of_target(node.target)

    def _order_of(self, node: ast.expr) -> tuple[str, str]:
        """Return the (reason, remedy) for iterating over the set *node*, and add the `self.x` fields in it to `listed`.
        Fields inside a comprehension are not added, as the resulting set has other elements.
        """
        if not any(isinstance(one, ast.comprehension) for one in ast.walk(node)):
            self.listed.update(re.findall(r"\bself\.(\w+)", ast.unparse(node)))
        return _ORDER

    def _of_call(self, node: ast.Call) -> Iterator[tuple[str, str]]:
        name = self._module.name_of(node.func)
        match self._definition_of(node.func):
            case (home, ast.FunctionDef() | ast.AsyncFunctionDef() as called):
                self.called.append((home, called))
                self.called_by_name.append(called)
            case (home, ast.ClassDef() as cls):
                self.called += _run_by_constructor(home, cls, node)
        if name == "decimal.setcontext" and not self._has_own_context:
            yield _CONTEXT
        if name == "next" and node.args and self._is_variable(node.args[0]):
            yield self._outside(ast.unparse(node.args[0]))
        if name in _HIDE_ORDER:
            self._hidden |= {id(argument) for argument in node.args}
        shows = name in _SHOW_ORDER or (isinstance(node.func, ast.Attribute) and node.func.attr in ("join", "fromkeys"))
        if shows:
            yield from map(self._order_of, filter(self._is_set, node.args))
        if not isinstance(node.func, ast.Attribute):
            return
        self.called += self._run_by_class_method(node.func, node)
        if node.func.attr == "pop" and not node.args and self._is_set(node.func.value):
            yield self._order_of(node.func.value)
        elif node.func.attr in MUTATORS:
            yield from self._of_change(node.func.value)

    def _run_by_class_method(self, method: ast.Attribute, call: ast.Call) -> Iterator[tuple[Outline, Function]]:
        """Yield the constructor hooks and factories that run if a class method creates an instance."""
        match self._definition_of(method.value):
            case (home, ast.ClassDef() as cls) if method.attr.startswith("model_validate") or _makes_one(cls, method):
                yield from _run_by_constructor(home, cls, ast.Call(call.func, [], call.keywords))

    def _methods_of_records(self, use: ast.Attribute) -> Iterator[tuple[Outline, Function]]:
        """Yield the record methods that an attribute access may call. Types are unknown, so any method or property of
        that name counts."""
        if use.attr not in _OF_COLLECTIONS and (ast.unparse(use.value) != "self" or self._is_of_value):
            for home, cls in self._module.records:
                yield from ((home, one) for one in cls.body if isinstance(one, Function) and one.name == use.attr)

    def _of_name(self, node: ast.Attribute | ast.Name) -> Iterator[tuple[str, str]]:
        if _equals_only_itself(self._record_class_of(node)):
            yield f"uses {ast.unparse(node)}, which equals only itself, {_A_COPY}", "take `eq=False` from its class"
        for part in (one for one in ast.walk(node) if isinstance(one, ast.Attribute | ast.Name)):
            match self._definition_of(part):
                case (home, ast.Assign(value=value) | ast.AnnAssign(value=ast.expr() as value)):
                    self.called.append((home, constant := _as_function(value, ast.unparse(part).rpartition(".")[2])))
                    if isinstance(constant, _Constant) and id(node) not in self._shown:
                        self.called_by_name.append(constant)
        if self._is_local(node) or self._definition_of(node) is not None:
            return
        name = self._module.name_of(node)
        parts = name.split(".")
        known = next(
            (_NAMES[".".join(parts[:n])] for n in range(len(parts), 0, -1) if ".".join(parts[:n]) in _NAMES), None
        )
        if known is not None:
            yield f"{known[0]} ({name})", known[1]

    def _of_target(self, target: ast.expr) -> Iterator[tuple[str, str]]:
        if isinstance(target, ast.Tuple | ast.List):
            yield from (doubt for part in target.elts for doubt in self._of_target(part))
            return
        if isinstance(target, ast.Attribute) and isinstance(target.value, ast.Name) and target.value.id == "self":
            if target.attr not in self._fields and not self._is_of_value:
                yield (
                    f"sets self.{target.attr}, which is no field",
                    f"declare it in the class, `{target.attr}: int = 0`",
                )
        elif not isinstance(target, ast.Name):
            yield from self._of_change(target)

    def _of_change(self, node: ast.expr) -> Iterator[tuple[str, str]]:
        """Yield a warning if modifying *node* changes unstored state, such as a module variable or a class."""
        found = self._definition_of(node)
        is_class = isinstance(node, ast.Name) and node.id == "cls" and not self._is_local(node)
        if is_class or (found is not None and not isinstance(found[1], Function)):
            yield self._outside(ast.unparse(node))
        elif isinstance(node, ast.Name) and node.id in _with_mutable_defaults(self._function):
            yield self._outside(f"the default of {node.id}")[0], "make that None, and create the value in the function"
        elif self._calls(node, "decimal.getcontext") or (isinstance(node, ast.Name) and node.id in self._contexts):
            yield from () if self._has_own_context else (_CONTEXT,)
        elif isinstance(node, ast.Attribute | ast.Subscript):
            yield from self._of_change(node.value)

    def _without_identity(self, compared: list[ast.expr]) -> list[ast.expr]:
        """Return the operands of an `is` that lose their identity when stored: constant records, and frozen records in
        fields."""
        if all(map(self._is_local, compared)):
            return [one for one in compared if self._is_frozen_field(one)]
        return [one for one in compared if self._record_class_of(one)]

    def _is_frozen_field(self, node: ast.expr) -> bool:
        match node:
            case ast.Subscript():
                return self._is_frozen_field(node.value)
            case ast.Attribute(value=ast.Name(id="self")):
                named = re.findall(r"\w+", self._fields.get(node.attr, ""))
                return any(cls.name in named and _is_frozen(cls) for _, cls in self._module.records)
        return False

    def _record_class_of(self, node: ast.expr) -> ast.ClassDef | None:
        """Return the class of a constant such as `NOBODY = User("")`, if the service defines it and it is storable."""
        match self._definition_of(node):
            case (home, ast.Assign(value=ast.Call(func=maker)) | ast.AnnAssign(value=ast.Call(func=maker))):
                match home.definition_of(maker):
                    case (other, ast.ClassDef() as cls) if cls.decorator_list or cls.bases:
                        bases = (at.name_of(base) for at, known in other.lineage(cls) for base in known.bases)
                        return None if any(base.startswith("enum.") for base in bases) else cls
        return None

    def _calls(self, node: ast.AST, name: str) -> bool:
        return isinstance(node, ast.Call) and self._module.name_of(node.func) == name

    def _definition_of(self, node: ast.expr) -> tuple[Outline, ast.stmt] | None:
        return None if self._is_local(node) else self._module.definition_of(node)

    def _is_local(self, node: ast.expr) -> bool:
        """Whether a chain such as `a.b[0]` begins with a variable of this function."""
        root = _root_of(node)
        return isinstance(root, ast.Name) and root.id in self._locals

    def _outside(self, name: str) -> tuple[str, str]:
        return f"changes {name}, which is no part of the state and is lost at a restart", _NOT_OUTSIDE

    def _is_set(self, node: ast.AST) -> bool:
        """Whether an expression is a set, as far as the source tells."""
        match node:
            case ast.Set() | ast.SetComp():
                return True
            case ast.Name():
                return node.id in self._sets
            case ast.Attribute(value=ast.Name(id="self")):
                return _is_set_type(self._fields.get(node.attr, ""))
            case ast.BinOp(op=ast.BitOr() | ast.BitAnd() | ast.Sub() | ast.BitXor()):
                return self._is_set(node.left) or self._is_set(node.right)
            case ast.Call(func=ast.Name(id="set" | "frozenset")):
                return True
            case ast.Call(func=ast.Attribute(attr=name, value=value)) if name in _STILL_SETS:
                return self._is_set(value)
        return False


def _only_shows(node: ast.AST) -> bool:
    """Whether a statement does nothing but print or log, perhaps on a condition."""
    match node:
        case ast.Expr(value=ast.Call(func=function)):
            return bool(_OUTPUT.fullmatch(ast.unparse(function)))
        case ast.If():
            return all(map(_only_shows, (*node.body, *node.orelse)))
    return False


def _run_by_constructor(module: Outline, cls: ast.ClassDef, call: ast.Call) -> Iterator[tuple[Outline, Function]]:
    """Yield the functions that a constructor call runs: the class's hooks, and the factories of omitted fields."""
    members = [(home, node) for home, known in reversed(list(module.lineage(cls))) for node in known.body]
    yield from ((home, node) for home, node in members if isinstance(node, Function) and _is_hook(node))
    fields = {ast.unparse(node.target): (home, node) for home, node in members if isinstance(node, ast.AnnAssign)}
    given = {*list(fields)[: len(call.args)], *(one.arg for one in call.keywords)}
    for name, (home, node) in fields.items():
        yield from ((home, default) for default in _default_of(cls, node) if name not in given)


def _default_of(cls: ast.ClassDef, field: ast.AnnAssign) -> list[Function]:
    """Return the expressions that may compute a field's default, wrapped as functions."""
    name = f"the default of {cls.name}.{ast.unparse(field.target)}"
    annotated = (node for node in ast.walk(field.annotation) if isinstance(node, ast.Call))
    return [_as_function(value, name) for value in (field.value, *annotated) if value is not None]


def _is_hook(method: Function) -> bool:
    """Whether the constructor runs this method. That includes pydantic and attrs validators, and `@field.default`."""
    decorators = (ast.unparse(one.func if isinstance(one, ast.Call) else one) for one in method.decorator_list)
    return method.name in _HOOKS or any(name.endswith(("validator", ".default")) for name in decorators)


def _makes_one(cls: ast.ClassDef, method: ast.Attribute) -> bool:
    """Whether this method of the class calls `cls()` and leaves all fields to their defaults."""
    found = (one for one in cls.body if isinstance(one, Function) and one.name == method.attr)
    return any(ast.unparse(node) == "cls()" for one in found for node in ast.walk(one) if isinstance(node, ast.Call))


@lru_cache(maxsize=1024)  # a stable identity, so that each is analysed once
def _as_function(value: ast.expr, name: str) -> Function:
    """Wrap an expression in a function node. If that is a `field(...)` with a factory, it calls the factory."""
    factories = []
    if isinstance(value, ast.Call):
        factories = [one.value for one in value.keywords if one.arg in ("default_factory", "factory")]
        factories += value.args[:1] if ast.unparse(value.func).endswith("Factory") else []
        value = ast.copy_location(ast.Call(factories[0], [], []), factories[0]) if factories else value
    function = ast.parse("def _(): pass").body[0]
    assert isinstance(function, ast.FunctionDef)
    function.name, function.lineno, function.body = name, value.lineno, [ast.copy_location(ast.Expr(value), value)]
    return function if factories else _Constant(**vars(function))


def _with_mutable_defaults(function: Function) -> set[str]:
    """Return the parameters with a shared mutable default. Public methods have none, as each client call gets
    copies."""
    given = function.args
    positional = [*given.posonlyargs, *given.args]
    if [one.arg for one in positional[:1]] == ["self"] and not function.name.startswith("_"):
        return set()
    pairs = [
        *zip(reversed(positional), reversed(given.defaults), strict=False),
        *zip(given.kwonlyargs, given.kw_defaults, strict=True),
    ]
    mutable = {one.arg for one, default in pairs if isinstance(default, ast.List | ast.Dict | ast.Set | ast.Call)}
    assigned = (node for node in ast.walk(function) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store))
    return mutable - {node.id for node in assigned}


def _equals_only_itself(cls: ast.ClassDef | None) -> bool:
    if cls is None or any(isinstance(node, Function) and node.name == "__eq__" for node in cls.body):
        return False
    options = [
        *cls.keywords,
        *(one for call in cls.decorator_list if isinstance(call, ast.Call) for one in call.keywords),
    ]
    return "eq=False" in map(ast.unparse, options)


def _is_frozen(cls: ast.ClassDef) -> bool:
    """Whether the class is frozen and compares by value. A shared instance of it is read back as two copies."""
    settings = (*cls.decorator_list, *cls.bases, *cls.keywords, *(one for one in cls.body if type(one) is ast.Assign))
    return any(_FROZEN.search(ast.unparse(one)) for one in settings) and not _equals_only_itself(cls)


def _root_of(node: ast.AST) -> ast.AST:
    """The name with which a chain such as `a.b[0].c` begins."""
    while isinstance(node, ast.Attribute | ast.Subscript):
        node = node.value
    return node


def _is_set_type(annotation: str) -> bool:
    return annotation.split("[")[0].rpartition(".")[2].lower() in ("set", "frozenset", "abstractset", "mutableset")
