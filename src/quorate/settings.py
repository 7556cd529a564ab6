"""A cluster's settings. Each is declared at its field, and the tables below are derived from that."""

from typing import Annotated, Any, Final, Literal, NamedTuple, get_type_hints

from msgspec import Meta, Struct, structs

from quorate import features
from quorate.errors import ConfigurationError
from quorate.messages.protocol import WINDOW_MAX

REFRESH_INTERVALS: Final = 10
"""Minimum lifetime of session keys, in status intervals. If keys changed with every STATUS, receivers would always have
discarded the keys needed to verify it."""


DEFAULT_DURABILITY: Final = "sync"
"""Durability of a new cluster, and of a `cluster.toml` that omits the setting."""
OPERATION_WORK_MS: Final = 1000
CHECKPOINT_BYTES: Final = 32 << 20


SettingClass = Literal["local", "restart", "fixed"]


class About(NamedTuple):
    """The metadata of a setting, in its annotation."""

    setting_class: SettingClass
    """How it can be changed by editing `cluster.toml`. `local`: one replica at a time. `restart`: at all members while
    they are stopped. `fixed`: only if a replica has no records that depend on it (`runtime.disk.changed_settings`)."""
    description: str
    """For `cluster.toml` and the manual."""
    first_format: int = 0
    """The state format that it needs, if older releases do not know it."""
    new_default: bool | int | str | None = None
    """Its value in a new cluster, if that is not the field's default."""
    affects: Literal["log", "votes", "recoveries"] = "log"
    """The records that depend on a fixed setting. Each kind includes those before it."""


class Settings(Struct, frozen=True, forbid_unknown_fields=True):
    """The settings of a cluster. Durations are in milliseconds, sizes in bytes.

    The defaults here are those of the bare protocol, without disks. Create a real cluster's with `new_settings`."""

    checkpoint_interval: Annotated[
        int,
        Meta(ge=1, le=WINDOW_MAX // 2),
        About("fixed", "sequence numbers between checkpoints (K); the log window is twice this", affects="recoveries"),
    ] = 128
    request_authentication: Annotated[
        Literal["signature", "mac"],
        About("restart", '"signature", or "mac": faster, but a faulty client can force view changes'),
    ] = "signature"
    replica_authentication: Annotated[
        Literal["mac", "signature"],
        About(
            "fixed", '"mac", or "signature": slower, but third parties can verify replicas\' messages', affects="votes"
        ),
    ] = "mac"
    view_change_timeout_ms: Annotated[
        int,
        Meta(ge=1),
        About("local", "how long a request may wait before a view change; doubles after each failed one"),
    ] = 1000
    view_change_timeout_max_ms: Annotated[int, Meta(ge=1), About("local", "maximum view-change timeout")] = 60_000
    status_interval_ms: Annotated[
        int,
        Meta(ge=1),
        About("local", "interval between a replica's requests for missing messages; ten times this if it lacks none"),
    ] = 100
    clock_skew_ms: Annotated[
        int,
        Meta(ge=1),
        About("local", "maximum difference between the primary's clock and a backup's; keep it below five minutes"),
    ] = 5000
    batch_requests_max: Annotated[int, Meta(ge=1, le=1024), About("fixed", "maximum number of requests in a batch")] = (
        256
    )
    batch_bytes_max: Annotated[int, Meta(ge=1024), About("fixed", "maximum size of a batch")] = 4 << 20
    request_bytes_max: Annotated[
        int, Meta(ge=1024), About("fixed", "maximum size of a request; at most batch_bytes_max")
    ] = 2 << 20
    batches_in_flight: Annotated[
        int,
        Meta(ge=1),
        About("local", "number of batches that the primary orders concurrently; long links add up to 24"),
    ] = 4
    reply_bytes_max: Annotated[
        int, Meta(ge=1024), About("fixed", "maximum size of one operation's result; a larger one is not returned")
    ] = 16 << 20
    waiting_requests_max: Annotated[
        int, Meta(ge=16), About("local", "maximum number of requests queued at a replica; more are refused")
    ] = 8192
    waiting_bytes_per_client_max: Annotated[
        int,
        Meta(ge=1024),
        About("local", "maximum size of one client's requests queued at a replica; more are refused"),
    ] = 16 << 20
    client_requests_per_second: Annotated[
        int,
        Meta(ge=1),
        About("local", "maximum rate at which a replica reads one client's messages, over all its connections"),
    ] = 100_000
    client_bytes_per_second: Annotated[
        int,
        Meta(ge=1024),
        About("local", "maximum rate at which a replica reads one client's bytes, over all its connections"),
    ] = 128 << 20
    sessions_per_client: Annotated[
        int,
        Meta(ge=1, le=4096),
        About("fixed", "maximum sessions per connection; a key may have 16 times as many connections, 64 to 8,192"),
    ] = 64
    scrub_interval_ms: Annotated[
        int,
        Meta(ge=0),
        About("local", "interval between integrity checks of a part of the state, in memory and on disk; 0: never"),
    ] = 250
    durability: Annotated[
        Literal["sync", "async", "memory"],
        About(
            "restart",
            '"sync": on disk before the reply; "async": a power cut may lose the last writes; "memory": no disk',
            new_default=DEFAULT_DURABILITY,
        ),
    ] = "memory"
    tentative_execution: Annotated[
        bool, About("restart", "execute and answer a batch once it is prepared, one message delay before it commits")
    ] = True
    commit_delay_ms: Annotated[
        int,
        Meta(ge=0, le=1000),
        About("local", "maximum time that the COMMIT of an answered batch waits to be sent with another message"),
    ] = 10
    digest_replies: Annotated[
        bool, About("restart", "only one replica sends a large result; the others send its digest")
    ] = True
    separate_requests: Annotated[
        bool, About("restart", "clients send large requests to all replicas, and the primary orders only their digests")
    ] = True
    read_only_path: Annotated[
        bool, About("restart", "answer reads without ordering them; every reply then needs a quorum of replicas")
    ] = True
    slow_primary_factor: Annotated[
        int,
        Meta(ge=0, le=1000),
        About(
            "local", "replace a primary that is slower to propose than replicas are to agree, by this factor; 0: never"
        ),
    ] = 4
    transport: Annotated[
        Literal["tcp", "tls"],
        About(
            "restart", '"tcp": encrypted with the keys of the members; or "tls": TLS 1.3, with a certificate for each'
        ),
    ] = "tcp"
    key_refresh_ms: Annotated[
        int, Meta(ge=0, le=2**31), About("local", "interval between renewals of a replica's session keys; 0: never")
    ] = 0
    recovery_pause_ms: Annotated[
        int, Meta(ge=0, le=2**31), About("fixed", "minimum time between two recoveries of one replica")
    ] = 10_000
    recovery_interval_ms: Annotated[
        int,
        Meta(ge=0, le=2**40),
        About("restart", "interval between proactive recoveries of each replica, which take turns; 0: never"),
    ] = 0
    operation_work_ms: Annotated[
        int,
        Meta(ge=1, le=600_000),
        About("fixed", "work budget of a Redis command, script or transaction; any request is split at a tenth of it"),
    ] = OPERATION_WORK_MS
    checkpoint_bytes: Annotated[
        int,
        Meta(ge=1024),
        About("local", "take a checkpoint early after this many bytes of requests, which bounds their memory"),
    ] = CHECKPOINT_BYTES
    early_proposals: Annotated[
        bool,
        About(
            "fixed",
            "the primary proposes before its own sync, so a write waits for two syncs in a row, not three",
            first_format=features.EARLY_PROPOSALS,
            new_default=True,
            affects="votes",
        ),
    ] = False
    multi_party: Annotated[
        bool,
        About(
            "fixed",
            "no organisation can delete shared objects, erase data or change another's clients on its own",
            first_format=features.ORGANISATIONS,
            affects="votes",
        ),
    ] = False
    once_bytes_per_client_max: Annotated[
        int,
        Meta(ge=1024, le=2**40),
        About(
            "fixed",
            "maximum size of the outcomes stored for one client's idempotency keys",
            first_format=features.IDEMPOTENCY_KEYS,
        ),
    ] = 1 << 30
    call_cpu_ms: Annotated[
        int,
        Meta(ge=0, le=2**31),
        About(
            "local",
            "CPU time after which a call is interrupted, and dropped if that happens at all replicas; 0: never",
            first_format=features.STUCK_VOTES,
            new_default=60_000,
        ),
    ] = 0
    history_bytes: Annotated[
        int,
        Meta(ge=0, le=2**40),
        About(
            "local",
            "disk space in which a replica keeps decided batches for `backup --incremental`; 0: none",
            first_format=features.HISTORY,
        ),
    ] = 0

    @property
    def window(self) -> int:
        """L, the distance between the low and high watermarks: twice the checkpoint interval K (facts 1.5)."""
        return 2 * self.checkpoint_interval


ABOUT: Final[dict[str, About]] = {
    name: hint.__metadata__[-1] for name, hint in get_type_hints(Settings, include_extras=True).items()
}
SETTING_COMMENTS: Final = {name: about.description for name, about in ABOUT.items()}
SETTING_CLASSES: Final = {name: about.setting_class for name, about in ABOUT.items()}
NEWER_SWITCHES: Final = {name: about.first_format for name, about in ABOUT.items() if about.first_format}
"""Settings that older releases do not know, with the state format that each needs."""


def stated_settings(settings: Settings) -> dict[str, object]:
    """Return the settings as written to files and fingerprints. Newer settings are omitted at their defaults, so that
    older releases can read the file and the fingerprint stays the same."""
    newer = {"operation_work_ms": OPERATION_WORK_MS, "checkpoint_bytes": CHECKPOINT_BYTES}
    return {name: value for name, value in shared_settings(settings).items() if newer.get(name) != value}


def shared_settings(settings: Settings) -> dict[str, bool | int | str]:
    """Return the settings as stored in a `Membership`. `NEWER_SWITCHES` are left out at their bare defaults."""
    values, bare = structs.asdict(settings), structs.asdict(Settings())
    return {name: value for name, value in values.items() if name not in NEWER_SWITCHES or value != bare[name]}


def new_settings(**changes: Any) -> Settings:
    """Return the default settings of a new cluster, with *changes* applied.

    `early_proposals` is on by default only with `durability="sync"`, the one mode in which it helps.
    """
    defaults: dict[str, Any] = {name: one.new_default for name, one in ABOUT.items() if one.new_default is not None}
    defaults["early_proposals"] &= (defaults | changes)["durability"] == "sync"
    return Settings(**defaults | changes)


def check_settings(settings: Settings) -> None:
    """Raise ConfigurationError if settings contradict each other."""
    if settings.batch_bytes_max < settings.request_bytes_max:
        raise ConfigurationError("batch_bytes_max must be at least request_bytes_max")
    if settings.waiting_bytes_per_client_max < settings.request_bytes_max:
        raise ConfigurationError("waiting_bytes_per_client_max must be at least request_bytes_max")
    if settings.view_change_timeout_max_ms < settings.view_change_timeout_ms:
        raise ConfigurationError("view_change_timeout_max_ms must be at least view_change_timeout_ms")
    if 0 < settings.key_refresh_ms < REFRESH_INTERVALS * settings.status_interval_ms:
        raise ConfigurationError(
            f"key_refresh_ms must be 0, or at least {REFRESH_INTERVALS} times status_interval_ms: what is lost is "
            "repeated in that time, under the same keys"
        )


def recovery_interval_min_ms(settings: Settings, replica_count: int) -> int:
    """Return the shortest `recovery_interval_ms` at which proactive recoveries cannot overlap.

    If two of four replicas recover at once, the cluster stops for good. The interval has one time slot per replica, and
    recoveries start at least half a slot apart. That gap must cover the clock skew, plus two timeouts of at least a
    second in which the next replica notices that the previous one is down.
    """
    half_slot = settings.clock_skew_ms + 2 * max(settings.view_change_timeout_ms, 1000)
    return max(2 * half_slot * replica_count, settings.recovery_pause_ms)


NEVER_LIVE: Final = ("durability", "transport")
"""Settings that a live reconfiguration cannot change, because they need other files in each member's folder."""
