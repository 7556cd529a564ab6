"""Random programs: some versions of two classes, and steps that call their methods."""

import re
from random import Random
from textwrap import indent
from typing import NamedTuple

from objects.like_python.statements import OF_DICT, OF_FIELD, OF_LIST, RAISES
from objects.like_python.values import BY_IDENTITY, INT, OF_USER, Kind, Types

NAMES = ("a", "b", "late")
"""The objects of a class. The first two are made at the start. The second is seldom used, and misses versions."""
DISTURBANCES = ("checkpoint", "restart", "revert", "transfer")
CANNOT_BE_COPIED = "memoryview|Short|NoAccount|Refused"


class Call(NamedTuple):
    cls: str
    name: str
    method: str
    arguments: str = ""

    def __str__(self):
        return f"open_object({self.cls}, {self.name!r}).{self.method}({self.arguments})"


class Field:
    """A field, with a few keys and values that its statements share, so that they find each other's."""

    def __init__(self, types, name, form, kind):
        self.random, self.name, self.form, self.kind = types.random, name, form, kind
        self.key = types.key() if form == "Map" else INT(types, 0)
        self.keys = [self.key.value() for _ in range(4)]
        self.values = [kind.value() for _ in range(4)]
        # If a Map could not tell two keys of the default apart, the whole program would be refused.
        may_clash = self.key.traits & OF_USER or re.search("Union|Any", self.key.hint)
        self.default = self.entries(self.random.choice((0, 1 if may_clash else 3)) if form else 1)
        self.has_factory = self.random.random() < 0.3 or re.search(CANNOT_BE_COPIED, self.written(self.default))

    def entries(self, count):
        return [(self.random.choice(self.keys), self.random.choice(self.values)) for _ in range(count)]

    def written(self, entries):
        if self.form == "Map":
            return f"{{{', '.join(f'{key}: {value}' for key, value in entries)}}}"
        return f"[{', '.join(value for _, value in entries)}]" if self.form else entries[0][1]

    def hint(self, map_name="Map", log_name="Log"):
        hints = {"Map": f"{map_name}[{self.key.hint}, {self.kind.hint}]", "Log": f"{log_name}[{self.kind.hint}]"}
        return hints.get(self.form, self.kind.hint)

    def declaration(self):
        default = f"{self.form}({self.written(self.default)})"
        return f"{self.name}: {self.hint()} = " + (
            f"field(default_factory=lambda: {default})" if self.has_factory else default
        )

    def wrap(self, number):
        """Let each value become a tuple of itself and this number."""
        old, wrapped = self.kind, f"({{}}, {number})".format
        change = old.change and (lambda place: old.change(f"{place}[0]"))
        self.kind = Kind(f"tuple[{old.hint}, int]", lambda: wrapped(old.value()), old.traits, change)
        self.values = list(map(wrapped, self.values))
        self.default = [(key, wrapped(value)) for key, value in self.default]


class Method:
    """A method, and the arguments of its call."""

    def __init__(self, random, cls, fields, is_simple):
        self.random, self.cls, self.is_simple = random, cls, is_simple
        self.parameters, self.arguments = [], []
        self.only_reads = random.random() < 0.15
        self.body = "\n".join(self._statement(random.choice(fields)) for _ in range(random.randint(1, 3)))
        if random.random() < 0.06:
            self.body += "\n" + self._filled(random.choice(RAISES), random.choice(fields))
        if not self.only_reads:
            calls_another = random.random() < 0.1
            self.body = (
                "self.calls += 1\n" + "out.append(open_object(Tally, 'a').count())\n" * calls_another + self.body
            )

    def source(self, name):
        head = "@reads\n" * self.only_reads + f"def {name}({', '.join(['self', *self.parameters])}):\n"
        return head + indent(f"out = []\n{self.body}\nreturn out", "    ")

    def _statement(self, field):
        groups = list({"Map": OF_DICT, "Log": OF_LIST, "": OF_FIELD}[field.form].values())
        if field.form and self.random.random() < 0.25:  # so that it is seldom empty
            groups = [OF_DICT["__setitem__"][:3], OF_DICT["update"]] if field.form == "Map" else [OF_LIST["append"]]
        while True:
            template = self.random.choice(self.random.choice(groups if not self.only_reads else [*groups, ["?$c"]]))
            compares, template = template.startswith("~"), template.removeprefix("~")
            if not (
                (compares and field.kind.traits & BY_IDENTITY)
                or ("$change" in template and field.kind.change is None)
                or (self.only_reads and template[0] != "?")
            ):
                break
        statement = self._filled(f"out.append({template[1:]})" if template[0] in "?!" else template, field)
        if field.form and self.random.random() < 0.5:
            handler = "except (LookupError, ValueError, RuntimeError) as error:\n    out.append(type(error).__name__)"
            return f"try:\n{indent(statement, '    ')}\n{handler}"
        return statement

    def _filled(self, template, field):
        random = self.random
        other = f"open_object({self.cls}, {'a' if self.is_simple else random.choice('abb')!r}).{field.name}"
        fillers = {
            "c": lambda: f"self.{field.name}",
            "o": lambda: other,
            "k": lambda: self._given(field.key.hint, random.choice(field.keys)),
            "v": lambda: self._given(field.kind.hint, random.choice(field.values)),
            "d": lambda: self._given(field.hint("dict", "list"), field.written(field.entries(random.randrange(4)))),
            "i": lambda: str(random.randint(-3, 3)),
            "s": lambda: ":".join(
                random.choice(("", "", "0", "1", "2", "-1", "-2", "9")) for _ in range(random.randint(2, 3))
            ),
        }
        filled = re.sub(r"\$([cokvdis])\b", lambda found: fillers[found[1]](), template)
        return re.sub(r"\$change\((.*)\)", lambda found: field.kind.change(found[1]), filled)

    def _given(self, hint, value):
        """A value that is written in the method, or is an argument unless its checks would change it."""
        if self.random.random() < 0.25 or "Taxed" in value:
            return f"({value})"
        name = f"x{len(self.parameters)}"
        self.parameters.append(f"{name}: {hint}" if self.is_simple or self.random.random() < 0.7 else name)
        is_named = self.random.random() < 0.2 or (self.arguments and re.match(r"x\d+=", self.arguments[-1]))
        self.arguments.append(f"{name}={value}" if is_named else value)
        return name


class Class:
    """A class as its newest version has it."""

    def __init__(self, types, name, *, is_simple=False, has_containers=False):
        self.types, self.random, self.name, self.is_simple = types, types.random, name, is_simple
        self.fields, self.methods, self.migrations, self.numbers = [], [], {}, iter(range(1000))
        self.names = NAMES[:1] if is_simple else NAMES
        self.forms = ("", "Map", "Log") if has_containers else ("",)
        for form in self.forms:
            self._add_field(form)

    def call(self):
        method = Method(self.random, self.name, self.fields, self.is_simple)
        name = f"method{next(self.numbers)}"
        self.methods.append(method.source(name))
        target = self.random.choices(self.names, (20, 3, 0 if method.only_reads else 1)[: len(self.names)])[0]
        return Call(self.name, target, name, ", ".join(method.arguments))

    def source(self):
        fields = ", ".join(f"self.{field.name}" for field in self.fields)
        members = [
            "calls: int = 0",
            *(field.declaration() for field in self.fields),
            "def count(self):\n    self.calls += 1\n    return self.calls",
            f"@reads\ndef state(self):\n    return [self.calls, {fields}]",
            *self.migrations.values(),
            *self.methods,
        ]
        return f"@replicated\nclass {self.name}:\n" + indent("\n".join(members), "    ") + "\n"

    def upgrade(self):
        """Become the next version. A migration of the last one may stay, and must not run again."""
        random, number = self.random, next(self.numbers)
        self.methods = []
        self.migrations = {target: source for target, source in self.migrations.items() if random.random() < 0.5}
        plain = [field for field in self.fields if not field.kind.traits & OF_USER]
        label = f"@migration('number {number}')\n"
        if random.random() < 0.5:
            body = f"self.calls = old['calls'] * 100 + {number}"
            if plain and random.random() < 0.5:
                field = random.choice(plain)
                plain.remove(field)
                self.migrations.pop(field.name, None)
                body += f"\n    self.renamed{number} = old[{field.name!r}]"
                field.name = f"renamed{number}"
            self.migrations[""] = f"{label}def upgrade(self, old):\n    {body}"
        for field in plain:
            if field.form and random.random() < 0.6:
                field.wrap(number)
                source = f"@staticmethod\n{label}def upgrade_{field.name}(old):\n    return old, {number}"
                self.migrations[field.name] = source
        if random.random() < 0.5:
            self._add_field("" if self.is_simple else random.choice(self.forms))

    def _add_field(self, form):
        kind = self.types.simple() if self.is_simple else self.types.any(self.random.randint(0, 2))
        field = Field(self.types, f"field{next(self.numbers)}", form, kind)
        self.fields.insert(self.random.randint(0, len(self.fields)), field)


class Program:
    """Its steps are calls, disturbances, and the numbers of the versions to upgrade to."""

    def __init__(self, seed):
        self.seed, random = seed, Random(seed)
        types = Types(random)
        self.records, self.versions = types.source, []
        has_containers = seed % 8 < 6
        classes = [Class(types, "Thing", has_containers=has_containers), Class(types, "Tally", is_simple=True)]
        self.steps = [Call(cls.name, name, "count") for cls in classes for name in cls.names[:2]]
        count = random.choice((1, 1, 1, 1, 2, 2, 3, 4))
        for version in range(count):
            if version:
                self.steps.append(version)
                for cls in classes:
                    cls.upgrade()
            for _ in range(8 // count):
                self.steps += [random.choices(classes, (7, 1))[0].call()] * random.choice((1, 1, 2))
                if random.random() < 0.2:
                    self.steps.append(random.choice(DISTURBANCES))
            self.versions.append("".join(cls.source() for cls in classes))
        used = dict.fromkeys((step.cls, step.name) for step in self.steps if isinstance(step, Call))
        self.steps += [Call(cls, name, "state") for cls, name in used]

    def __str__(self):
        versions = (f"# Version {number}\n{source}" for number, source in enumerate(self.versions))
        steps = (f"{step}" if isinstance(step, Call) else f"# {step!r}" for step in self.steps)
        return "\n".join((self.records, *versions, *steps))
