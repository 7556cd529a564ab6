"""The registry of service descriptions, used by the commands.

A service that comes with Quorate describes itself in its own package, and has one line in `BUILT_IN`. No command asks
which service it works on; it asks the description. docs/internals/new-service.md shows how to add one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cache
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from quorate.errors import ConfigurationError
from quorate.messages.tree import Path
from quorate.text.address import Address

if TYPE_CHECKING:
    from random import Random

FILES: Final = "quorate.files"
"""The name of the file service. It is qualified because older clusters may use `files` for a user's `files.py`."""
BUILT_IN: Final = {
    "redis": "quorate.redis",
    "counter": "quorate.services.counter",
    "objects": "quorate.objects.engine.service",
    FILES: "quorate.files",
}
"""The module that has the `DESCRIPTION` of each service, by the service's name in `cluster.toml`."""
SHORT_NAMES: Final = {name.removeprefix("quorate."): name for name in BUILT_IN}
"""Maps the short names used on the command line to service names."""
DEFAULT_SERVICE: Final = "redis"
PASSWORD_FILE: Final = "redis.password"
TOKEN_FILE: Final = "http.token"
_MOVED_CLASSES: Final = {"quorate.services.redis:RedisService": "quorate.redis.engine:RedisService"}
"""A `cluster.toml` of 0.1 or 0.2 may name this class. The name cannot be edited there, as stored data contain it."""


def _as_text(result: bytes) -> str:
    return result.decode("utf-8", "backslashreplace")


class Gateway(NamedTuple):
    """A server that lets the clients of another protocol use a service."""

    protocol: str
    """The protocol's display name."""
    command: str
    """The click command behind `quorate gateway NAME`, as `module:name`. It takes a client's folder, `--listen`,
    `--metrics` and `--log-level`, and for `chaos` also `--timeout` and `--wait`. It prints one line when it listens.
    `quorate up` passes on whatever else it prints."""
    port: int
    """The default port in `quorate up`."""
    option: str = "--gateway"
    """The option of `quorate up` that error messages name for its address."""
    examples: Callable[[str, int, str], Sequence[str]] = lambda host, port, invoke: ()
    """Command lines that `quorate up` suggests. *invoke* is the start of a `quorate invoke` for this cluster."""
    name: str | None = None
    """NAME in `quorate gateway NAME`, if it differs from the service's name."""
    secret_file: str | None = None
    """The file in a client's folder with the gateway's password or token. Its command then has `--allow-plaintext`."""


HTTP_GATEWAY: Final = Gateway(
    protocol="HTTP",
    command="quorate.cli.gateway_http:http",
    port=8080,
    option="--http",
    examples=lambda host, port, invoke: [f"curl http://{Address(host, port)}/openapi.json"],
    name="http",
    secret_file=TOKEN_FILE,
)
"""The optional gateway of every service that `has_classes`."""


class Description(NamedTuple):
    """A service's metadata and hooks for the commands. The defaults suit one whose operations and results are text.

    Every replica loads its service's description, so functions that only commands need should be `lazy`."""

    service: str
    """The implementation: `module:Class`, or a module with replicated classes."""
    gateway: Gateway | None = None
    """The gateway that `up` and `gateway` run, and `chaos` too if `callers` is set."""
    encode: Callable[[Sequence[bytes]], bytes] = b" ".join
    """For `invoke` and `bench`: encodes command-line words as an operation."""
    for_people: Callable[[bytes], str] = _as_text
    """Formats a result for a terminal."""
    for_programs: Callable[[bytes], bytes] = bytes
    """Formats a result for a pipe."""
    is_error: Callable[[bytes], bool] = lambda result: False
    """Whether a result says that the operation has failed."""
    load: Callable[[bool], Iterator[bytes]] | None = None
    """For `bench` without `--operation`: endless writes, or reads if the argument is true."""
    count_keys: Callable[[Path, bytes], int] | None = None
    """For `backup` and `verify`: the number of keys in a leaf of the state. The leaf is not verified yet."""
    sample_operation: Callable[[Random], bytes] | None = None
    """For `sim` and `campaign`: generates a random operation. A method of this name on the service takes precedence."""
    dialect: Callable[[], Any] | None = None
    """For `attack` and `chaos`: makes the `lab.attack.dialects.Dialect` that uses the service as registers."""
    callers: Callable[[Sequence[Any], Sequence[tuple[str, int]], int], Any] | None = None
    """For `chaos`, instead of the dialect: makes a `lab.chaos.course.Work` from clients, the gateways' addresses and a
    seed."""
    examples: Callable[[str, str], Sequence[str]] = lambda quorate, client: ()
    """For `up`: command lines that need no gateway. It is given the program's name and the client's folder."""
    fixed_at_start: tuple[str, ...] = ()
    """For `settings`: the limits that cannot be lowered below their defaults while the cluster runs. The service's
    clients agree on the size of their calls with the kernel when they start, and cannot take that back."""
    show_operation: Callable[[bytes], str] = _as_text
    """For `receipt verify`: an operation as it is shown in a terminal."""
    why_unprovable: Callable[[bytes], str | None] = lambda operation: None
    """For receipts: returns why an operation's result would not prove its execution, or None if it would."""
    endless_calls: Callable[[Any], Any] | None = None
    """For `chaos`: makes a `lab.chaos.endless_calls.EndlessCalls` from an administrator's folder."""
    narrator: Callable[[Any], Any] | None = None
    """For `history`, if operations make sense only with the state: makes a `backup.history.entries.Narrator` from the
    service with which a replay begins."""
    checks_prefixes: bool = False
    """For `client add`: whether the service is known to enforce a key's prefixes. Replicated classes always do."""
    is_whole_name: Callable[[bytes], bool] | None = None
    """For `upgrade` and `restore`: whether a key's prefix opens only that one name from state format 7 on."""
    read_denials: Callable[..., set[bytes]] | None = None
    """For `restore`, if the service's state can deny rights to a key: returns the denials that a replica's files have,
    as bytes for the hook `add_denials`. See `redis.engine.script_access.read_denials` for the arguments."""


def describe(name: str) -> Description:
    """The description of a service. A user's service has the defaults, and is not imported here."""
    if name not in BUILT_IN:
        return Description(_MOVED_CLASSES.get(name, name))
    return cast(Description, resolve(f"{BUILT_IN[name]}:DESCRIPTION"))


def has_classes(name: str) -> bool:
    """Whether a service consists of replicated classes."""
    return ":" not in describe(name).service


def has_versions(service: str) -> bool:
    """Whether a service is a module of the user's with replicated classes."""
    return service not in BUILT_IN and ":" not in service


def descriptions() -> dict[str, Description]:
    """All built-in services, by their names."""
    return {name: describe(name) for name in BUILT_IN}


def gateway_name(service: str) -> str:
    """Return the name of a service's subcommand of `quorate gateway`."""
    gateway = describe(service).gateway
    return service if gateway is None or gateway.name is None else gateway.name


@cache
def resolve(target: str) -> Any:
    """Import and return the object `module:name`."""
    module, _, name = target.partition(":")
    return getattr(import_module(module), name)


def lazy(target: str) -> Callable[..., Any]:
    """The function or class `module:name`. Its module is imported at the first call."""

    def call(*arguments: object, **options: object) -> Any:
        return resolve(target)(*arguments, **options)

    return call


def need_service(folder: object, found: str, wanted: str, user: str) -> None:
    """Raise ConfigurationError unless the cluster of a client's *folder* runs the service that *user* needs."""
    if found != wanted:
        name = wanted.removeprefix("quorate.")
        raise ConfigurationError(
            f"{folder} belongs to a cluster that replicates {found}; {user} needs the service {name}: "
            f"quorate init DIR --service {name}"
        )
