"""Source for tests of unions."""

from support.objects.migrations import HEAD

CLASSES = {
    "dataclass": ("@dataclass\nclass NAME:\n    n: int\n", "NAME(1)"),
    "named tuple": ("class NAME(typing.NamedTuple):\n    n: int\n", "NAME(1)"),
    "struct": ("class NAME(msgspec.Struct):\n    n: int\n", "NAME(1)"),
    "enum": ("class NAME(Enum):\n    DONE = 1\n", "NAME.DONE"),
    "integer enum": ("class NAME(enum.IntEnum):\n    DONE = 1\n", "NAME.DONE"),
}


def head(kind, *names):
    classes = "".join(CLASSES[kind][0].replace("NAME", name) for name in names)
    return HEAD.replace("@quorate.replicated", f"import enum, msgspec, typing\n{classes}\n@quorate.replicated")
