"""The three ways in which a program runs: as plain Python, decorated but without a cluster, and through the service."""

import sys
from copy import deepcopy
from dataclasses import Field
from types import ModuleType
from unittest.mock import patch

import quorate
from objects.like_python import prelude
from quorate import native
from quorate.contract.service import digest_of
from quorate.core.ports import Context
from quorate.objects.declaration.builtin_methods import SWITCH
from quorate.objects.declaration.classes import class_infos_in
from quorate.objects.engine.service import ObjectsService
from quorate.objects.proxy.opened import call_of_service, open_object, perform
from quorate.services.conformance.walk import leaves_of

QUORATE = {name: getattr(quorate, name) for name in ("Map", "Log", "replicated", "reads", "migration", "open_object")}


def _named(name):
    def note(function):
        function.label = name
        return function

    return note


PLAIN = {"Map": dict, "Log": list, "replicated": lambda cls: cls, "reads": lambda method: method}


def load(name, code, names):
    module = sys.modules[name] = ModuleType(name)
    vars(module).update({name: value for name, value in names.items() if not name.startswith("__")})
    exec(code, vars(module))  # noqa: S102 - the test has written it
    return vars(module)


class Compiled:
    """A program, compiled once for all worlds."""

    def __init__(self, program):
        self.seed = program.seed
        self._names = load("generated_records", program.records, vars(prelude))
        self._versions = [compile(source, "<program>", "exec") for source in program.versions]
        self._arguments = {}

    def load(self, version, names):
        return load("generated_program", self._versions[version], self._names | names)

    def call(self, call, target, names):
        """Every call gets new arguments, as if it came from another process."""
        if call not in self._arguments:
            self._arguments[call] = compile(f"target.{call.method}({call.arguments})", "<call>", "eval")
        return eval(self._arguments[call], names, {"target": target})  # noqa: S307 - the test has written it


class InProcess:
    """Objects that simply live in memory, with the names `PLAIN` or `QUORATE`. An upgrade migrates all at once."""

    def __init__(self, compiled, names):
        self._compiled, self._given = compiled, names | {"open_object": self._open}
        self._versions, self._done = {}, []
        self._begin()

    def call(self, call):
        try:
            result = self._call(call)
        except Exception:
            self._roll_back()
            raise
        self._done.append((self._call, call))
        return result

    def upgrade(self, version):
        self._upgrade(version)
        self._done.append((self._upgrade, version))

    def _roll_back(self):
        """Do all again that has succeeded. `deepcopy` would not do: it cannot copy some values, and changes others."""
        self._begin()
        for step, argument in self._done:
            step(argument)

    def _begin(self):
        self._objects, self._migrated = {}, set()
        self._upgrade(0)

    def _call(self, call):
        return self._compiled.call(call, self._open(self._names[call.cls], call.name), self._names)

    def _open(self, cls, name):
        if (cls.__name__, name) not in self._objects:
            self._objects[cls.__name__, name] = made = self._new(cls)
            for member in vars(cls):
                if member.startswith("upgrade"):
                    self._migration((cls.__name__, name), made, member)  # a new object needs none
        return self._objects[cls.__name__, name]

    def _new(self, cls):
        made = cls()
        for name in cls.__annotations__.keys() - vars(made).keys():
            default = getattr(cls, name)
            setattr(made, name, default.default_factory() if isinstance(default, Field) else deepcopy(default))
        return made

    def _upgrade(self, version):
        if version not in self._versions:
            self._versions[version] = self._compiled.load(version, self._given | {"migration": _named})
        self._names = self._versions[version]
        for key, before in self._objects.items():
            self._objects[key] = made = self._new(self._names[key[0]])
            old = vars(before)
            for name in old.keys() & vars(made).keys():
                if migrate := self._migration(key, made, f"upgrade_{name}"):
                    for place in list(old[name]) if hasattr(old[name], "keys") else range(len(old[name])):
                        old[name][place] = migrate(old[name][place])
                setattr(made, name, old[name])
            if migrate := self._migration(key, made, "upgrade"):
                migrate(old)

    def _migration(self, key, made, name):
        """The method of this name, unless the object has been through it."""
        method = getattr(made, name, None)
        if method is None or (key, name, method.label) in self._migrated:
            return None
        self._migrated.add((key, name, method.label))
        return method


class Versions:
    """The versions of a program as one process has loaded them."""

    present = "0"

    def __init__(self, compiled):
        self._compiled, self._loaded = compiled, {}

    def names(self, version):
        if version not in self._loaded:
            self._loaded[version] = self._compiled.load(int(version), QUORATE)
        return self._loaded[version]

    def use_format(self, state_format):
        return False

    def sources(self, version):
        return {}

    def class_infos(self, version):
        return class_infos_in(self.names(version))


def start(versions, *, is_native):
    with patch.object(native, "is_used", native.is_used and is_native):
        return ObjectsService(versions.class_infos("0"), versions)


def charged(service, operation, context):
    """The answer, the charge, and the checksum of what was written."""
    service.request_budget[0] = service.stored_checksums[0] = 0
    return service.execute(operation, context), service.request_budget[0], service.stored_checksums[0]


class Replicated:
    """A client and two replicas, one of which takes no fast path. One of them is disturbed, and the other is not.
    They must give the same answers, charges and digests."""

    def __init__(self, compiled):
        self._compiled, self._is_native = compiled, compiled.seed % 2 == 0
        self._versions, self._version = Versions(compiled), "0"
        self._calm = start(self._versions, is_native=not self._is_native)
        self._disturbed = start(self._versions, is_native=self._is_native)
        self._number, self.disagreements = 0, []
        self.checkpoint()

    def call(self, call):
        names = self._versions.names(self._version)
        return self._compiled.call(call, open_object(names[call.cls], call.name, self), names)

    def upgrade(self, version):
        self._version = str(version)
        perform((call_of_service(self, SWITCH, (self._version,)),), self.ask)

    def ask(self, operation, only_reads):
        if only_reads:
            answers = [one.query(operation, Context(b"", 0, b"", 0)) for one in (self._calm, self._disturbed)]
            if self._agreed("queries", *answers) is not None:
                return answers[0]
        self._number += 1
        context = Context(b"c" * 32, self._number, b"s" * 32, self._number, is_administrator=True)
        self._log.append((operation, context, outcome := charged(self._calm, operation, context)))
        return self._agreed("answers", outcome, charged(self._disturbed, operation, context))[0]

    def checkpoint(self):
        self._number += 1
        digest = self._agreed("digests", *(digest_of(one, self._number) for one in (self._calm, self._disturbed)))
        self._stable, self._log = (self._number, digest), []
        return digest

    def revert(self):
        self._disturbed.revert()
        self._replay()

    def restart(self):
        self._disturbed = start(Versions(self._compiled), is_native=self._is_native)
        self._disturbed.install(self._stable[0], leaves_of(self._calm, *self._stable))
        self._replay()

    def transfer(self):
        """The replica falls back to its checkpoint, and fetches the leaves in which a newer one differs."""
        had = leaves_of(self._calm, *self._stable)
        self._disturbed.revert()
        self._number += 1
        self._stable, self._log = (self._number, digest_of(self._calm, self._number)), []
        leaves = dict.fromkeys(had, b"") | leaves_of(self._calm, *self._stable)
        self._disturbed.install(self._number, {path: leaf for path, leaf in leaves.items() if leaf != had.get(path)})

    def _replay(self):
        for operation, context, outcome in self._log:
            self._agreed("answers of a replay", outcome, charged(self._disturbed, operation, context))

    def _agreed(self, what, calm, disturbed):
        if calm != disturbed:
            self.disagreements.append(f"the {what} differ: {calm!r} and {disturbed!r}")
        return calm
