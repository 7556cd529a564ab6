"""The compiled parts of Quorate, as Python sees them."""

from array import array
from collections.abc import Callable, Iterable, Sequence
from mmap import mmap
from typing import Any, Protocol

from quorate.client.operation_queue import OperationQueue as OperationQueue
from quorate.client.waiting import Waiting
from quorate.contract.call_log import CallLog as CallLog
from quorate.core.ports import Context
from quorate.errors import RequestFailed
from quorate.messages.protocol import Reply
from quorate.messages.reads import ReadReply
from quorate.net.cipher import LinkKeys
from quorate.net.tls import Records
from quorate.objects.engine.direct import Plan, Request
from quorate.persistence.state_entries import Replay as Replay
from quorate.state.table import Table as Table

INTERFACE: int

def watch_for_failures() -> None:
    """From now on failures are noted, and each panic in any thread is one. After the first no turn is taken."""

class Watchdog:
    """A thread that replaces the process when a call uses *limit* and *grace* microseconds without a heartbeat."""

    def __init__(
        self, file: mmap, cells: array[int], limit: int, grace: int, command: list[bytes], environment: list[bytes]
    ) -> None: ...
    def stop(self) -> None:
        """End the thread."""

def note_failure(reason: str) -> str:
    """Note a failure. Returns the first one."""

def raise_if_failed() -> None:
    """Raise RuntimeError if a failure is noted."""

# Messages and their MACs.

def read_message(payload: bytes) -> tuple[object, ...] | None:
    """The fields of a message of the normal case, its tag first; None: only Python's decoder can tell."""

def read_envelope(frame: bytes) -> tuple[bytes, bytes, tuple[bytes, ...]] | None:
    """Payload, authentication and attachments of a frame; None: only Python's decoder can tell."""

def read_batch(data: bytes) -> tuple[int, tuple[bytes, ...]] | None:
    """Time and requests of a batch; None: only Python's decoder can tell."""

def seal(payload: bytes, keys: list[bytes], attachments: tuple[bytes, ...] = ()) -> bytes:
    """The frame of a payload with a MAC for each key. The sender's own key is empty and has zeros."""

def seal_for_one(payload: bytes, key: bytes) -> bytes:
    """The frame of a payload with one MAC."""

def is_authentic(key: bytes, payload: bytes, mac: bytes) -> bool:
    """Whether this is the payload's MAC. An empty key has none."""

# The normal case.

class NormalCase:
    """The compiled rules of one replica. They take over the state of its `quorate.core.context.Core` while its view is
    calm, and give it back before anybody else needs it."""

    def __new__(cls, core: object, nesting: int = 0, keyring: object = None) -> NormalCase: ...
    def receive(self, frame: bytes, now: int, wall: int) -> bool:
        """Take in an authentic frame; False: nothing has happened, and Python has to take it."""

    def take(self, frame: bytes, peer: int | None, key: bytes, now: int, wall: int) -> bool:
        """Check a frame that came by the link of the replica *peer*, or of the client with this key, and take it in;
        False: nothing has happened, and Python has to take it, or refuse it."""

    def settle(self, now: int, wall: int) -> list[Any] | None:
        """The effects of this turn; None: Python has to draw the conclusions."""

    def next_deadline(self) -> int | None:
        """When to settle at the latest; None: Python has to say it."""

    def parked_requests(self) -> list[bytes] | None:
        """`Replica.parked_requests`; None: Python has the state."""

    def last_executed(self) -> int | None:
        """`Core.last_executed`; None: Python has the state."""

    def give_back(self) -> None:
        """Give the state back to the objects of Python, but for the contents of the log."""

    def give_back_log(self) -> None:
        """Give everything back."""

    def move_low_watermark(self, sequence_number: int) -> bool:
        """`MessageLog.move_low_watermark`; False: Python has the contents of the log."""

    def run_batch(self, core: object, sequence_number: int, batch: object) -> object:
        """Run an operation as `settle` does, to see how deep its calls may be nested."""

class Turns:
    """Takes turns of a replica without Python."""

    def __new__(cls, rules: NormalCase, sockets: Switchboard, writer: VotesWriter | None, driver: object) -> Turns:
        """*driver* is the `runtime.compiled_driver.CompiledDriver`, which gets whatever needs Python."""

    def take(self) -> None:
        """Take a turn, if something has come. The event loop calls it whenever a link can be read."""

    def ring(self) -> bool:
        """Take a turn, as the alarm has rung, and set that again. False: Python has to."""

    def take_another(self) -> None:
        """`take`, when it has asked the event loop to call it once more."""

    def written(self) -> None:
        """The disk has news. The event loop calls it."""

    def perform(self, proposal: Any | None, records: list[bytes], effects: list[Any]) -> None:
        """Carry out the effects of a turn of Python, after its records are written and the effects of all earlier turns
        are carried out. The *proposal* with which it begins does not wait for its records."""

    def records(self) -> list[bytes]:
        """The records that are kept in memory, as there is no *writer*."""

    @property
    def is_behind(self) -> bool:
        """Whether the next turn has to wait, as too many wait for the disk."""

    @property
    def counts(self) -> tuple[int, int]:
        """How many turns were taken, and how many of them needed none of Python's rules."""

    def begin(self, left_out: int, on_time: int, alarm: int) -> None:
        """Take the turns from now on. The clock leaves out so many microseconds. Until *on_time* nobody is late. The
        alarm rings at *alarm*."""

    def end(self) -> int | None:
        """Python takes the next turn. Returns until when nobody was late; None: Python took the last one too."""

# What a replica keeps on disk.

def crc32(data: bytes, /) -> int:
    """`zlib.crc32`, with the processor's instructions for it."""

class VotesWriter:
    """Writes the records of `messages.records`, each given in msgpack."""

    def __new__(
        cls,
        paths: tuple[str, str],
        header: bytes,
        room: int,
        records: list[bytes],
        is_synced: bool,
        seconds: tuple[float, float],
    ) -> VotesWriter:
        """*paths* are those of the file and of the new one that takes its place. *header* is its first sector without a
        number. *room* is the size of a segment, and of the steps in which it grows. It begins with *records*. If not
        *is_synced*, nobody waits for the disk. *seconds* are the time within which a quick disk syncs, and how long
        after a refusal the disk is asked again."""

    def fileno(self) -> int:
        """A descriptor that can be read when there is news."""

    def commit(self, records: list[bytes]) -> tuple[int, bool]:
        """Apply and write records. Returns the number of the commit, and whether it is finished: this waits for a quick
        disk. With a slow one a thread writes, and there is news when it has finished."""

    def news(self) -> tuple[int, int, int]:
        """The number of the last commit that is finished; the number of the error for which nothing can be written at
        the moment, or 0; and the latest stable checkpoint that was committed."""

    def announce_state(self) -> None:
        """A state is being written. Records that name a state wait for it from now on."""

    def state_written(self) -> None:
        """The next of the states that were announced is on disk."""

    def rewrite(self) -> None:
        """Write everything into a new file."""

    def extent(self) -> tuple[int, int, list[tuple[int, int, int]]] | None:
        """The number of the file, up to where it was written, and its stretches as `persistence.segments` has them. It
        waits for a write that is in progress."""

    def records(self) -> list[bytes]:
        """What is kept, in the order in which it was written last."""

    def close(self) -> None:
        """Finish what can be finished. What the disk refuses is given up, and what waits for a state."""

# Clients, links and the gateway.

class FrameBuffer:
    """`net.framing.FrameBuffer`."""

    frame_bytes_max: int
    def __init__(self, frame_bytes_max: int) -> None: ...
    @property
    def pending_bytes(self) -> int: ...
    def feed(self, data: bytes) -> list[bytes]: ...

class Switchboard:
    """The sockets of the links of one replica or one client. Each link has a number."""

    def fileno(self) -> int:
        """A descriptor that can be read when `receive` has something to do. It is open while there are links."""

    def admit(
        self,
        descriptor: int,
        replica: int | None,
        key: bytes,
        limits: tuple[int, int, int],
        rate: tuple[float, float, float],
        encryption: LinkKeys | Records | None = None,
    ) -> int:
        """Take over a connection to this replica, or to the client with this key. *descriptor* is a copy, which is
        closed here. *limits* are the most bytes of a frame that comes, of one that is sent, and of all that wait to be
        written. *rate* is a `net.limits.Rate`, and *encryption* has the link's keys, or its TLS. Returns the link's
        number."""

    def put_back(self, link: int, data: bytes) -> None:
        """Take bytes that were read from the socket before it came here, and decrypted if there is TLS."""

    def receive(self, frames_max: int) -> list[tuple[int, list[bytes]]]:
        """Read all sockets that have something. Returns about so many frames, by link, each link's in their order. A
        link with many frames gets no more than its share; the others wait."""

    def send(self, link: int, frame: bytes, at_once: bool) -> bool:
        """Queue a frame, or write it at once. Returns False if it was dropped or refused, or the connection failed."""

    def flush(self) -> bool:
        """Write what is queued. Returns whether there are news, or frames that wait for their link's next share."""

    def take_news(self) -> list[tuple[int, float | None, BaseException | None]]:
        """Links with what has happened to them. Either the peer sent too fast, and `resume` has to be called after so
        many seconds. Or the link has ended: then there are no seconds, and the exception, if there is one, says why."""

    def resume(self, link: int) -> None:
        """Read a link again whose peer sent too fast."""

    def close(self, link: int) -> None:
        """End a link after what is queued."""

    def abort(self, link: int) -> None:
        """End a link now."""

    def route(self, client: bytes, is_request: bool, number: int) -> int | None:
        """`Roster.origin`, for compiled links."""

    def note(self, link: int, takes_part: bool) -> None:
        """A client has asked by this link how the replica is, or for something else."""

    def unsent_bytes(self, link: int) -> int:
        """The bytes that wait to be written."""

    def pending_bytes(self, link: int) -> int:
        """How many bytes have come of a frame that is not complete yet."""

    def counters(self, link: int) -> tuple[int, int, int, int, int, int]:
        """The fields of `net.connection.LinkCounters`."""

    def dismiss(self, link: int) -> None:
        """Forget a link, after ending it if that is still to be done."""

Decision = tuple[int, int, int, tuple[bytes | None, ...], list[tuple[int, int, bool]]]
"""What enough replicas have said to a request: its session and timestamp, the outcome and the results. Then the
replicas that have answered, each with its view and with whether it has sent results, and not only their digest."""

ForRequests = tuple[list[int], list[int], list[Decision], list[Reply], list[Reply]]
"""- The sessions whose callers have got their results.
- Sessions in which enough replicas agree on the digest of the results, and the replica that sends them is late.
- What enough replicas have said to other requests, or what callers cannot be told as it is.
- Replies that the rules in Python have to count, as nobody has sent the results that the replicas agree on.
- Replies to the audited request, once two of them differ."""
ForReads = tuple[list[int], list[ReadReply]]
"""- The nonces of READs whose callers have got their results.
- Answers that the rules in Python have to compare."""

class Mailbox:
    """Sends a client's requests, and opens and counts the replies."""

    def __init__(
        self,
        client: bytes,
        sizes: tuple[int, int, int],
        keys: tuple[list[bytes], list[bytes]],
        authenticate: Callable[[bytes], bytes],
        decode: Callable[[bytes], object],
        macs_up_to: int,
    ) -> None:
        """*sizes*: so many equal replies are believed; so many if some are tentative; and a request with a longer frame
        goes to all replicas. *keys* are those of MACs from and to replicas. A request of up to *macs_up_to*
        bytes gets MACs here, and a longer one what *authenticate* returns."""

    def learn(self, replica: int, key: bytes) -> None:
        """From now on MACs of this replica have this key."""

    def launch(
        self,
        links: Switchboard,
        request: tuple[int, int, int],
        primary: int,
        goes_to_all: bool,
        carried: Sequence[Waiting],
    ) -> bool:
        """Send the operations of these callers as a request with this session and timestamp, in this view. They get
        their results here if all goes well. Returns False if the primary did not get the request."""

    def expect(self, session: int, timestamp: int) -> None:
        """The caller has sent this request, perhaps again. It is the present one of its session."""

    def audit(self, session: int, timestamp: int) -> None:
        """Compare all replies to this request, also the late ones, in place of the request audited before."""

    def finish(self, session: int) -> None:
        """The session's present request has its result. Further replies to it are dropped."""

    def ask(self, links: Switchboard, nonce: int, carried: Sequence[Waiting]) -> None:
        """Send the operations of these callers as a READ to all replicas. They get their results here if all goes
        well."""

    def take(self, frames: list[bytes]) -> tuple[ForRequests | None, ForReads | None, list[bytes]]:
        """Take frames of replicas. Those that are left to the caller are no replies to a request or READ in progress,
        or not authentic."""

    def receive(
        self, links: Switchboard, frames_max: int
    ) -> tuple[ForRequests | None, ForReads | None, list[tuple[int, list[bytes]]]]:
        """Take what `Switchboard.receive` would return, in the same way."""

    def wake(
        self,
        links: Switchboard,
        frames_max: int,
        take_in: Callable[[ForRequests | None, ForReads | None, list[tuple[int, list[bytes]]]], None],
    ) -> None:
        """The same, and write what is queued. *take_in* gets what `receive` returns, but only if there is something to
        do."""

    def release(self) -> list[Reply]:
        """The replies to all requests in progress. From now on the caller gets each reply to them."""

    def release_reads(self) -> list[ReadReply]:
        """The same for READs."""

class Answer(Protocol):
    """Where the result of one operation of `PlainTraffic` belongs. See `client.waiting.Receiver`."""

    def done(self) -> bool: ...
    def set_result(self, result: bytes, /) -> None: ...
    def set_exception(self, exception: RequestFailed, /) -> None: ...

class PlainTraffic:
    """Reads the sockets of Redis clients that send nothing but whole plain commands, and writes the replies."""

    slow_seconds: float
    """How long a command may take without being remarkable."""
    heavy_bytes: int | None
    """An operation is remarkable too if it has so many bytes, with its result."""

    def __init__(
        self,
        names: list[tuple[bytes, bool]],
        limits: tuple[int, int, int, int],
        on_answer: Callable[[int, bytes | None, RequestFailed | None], None],
        on_remarkable: Callable[[int, bytes, bytes, float], None],
    ) -> None:
        """*names* are the plain commands, each with whether it only reads. *limits* are the most bytes of a command and
        of an argument, the most arguments, and the most bytes of a pipeline.

        *on_answer* gets a client's number with the result or the failure of an operation that could not be answered
        here. *on_remarkable* gets a client's number, its commands, their result, and the seconds that they took, if
        they were slow or one may have failed."""

    def fileno(self) -> int:
        """A descriptor that can be read when `turn` has something to do."""

    def only_reads(self, commands: bytes) -> bool | None:
        """Whether these plain commands only read. None: they are something else, or incomplete."""

    def admit(self, client: int, descriptor: int, head: bytes) -> None:
        """Take a client. *descriptor* is a copy, which is closed here. *head* is an operation without its commands."""

    def dismiss(self, client: int) -> tuple[tuple[bytes, bool, float] | None, bytes | None, float] | None:
        """Let a client go. Returns the commands in progress, whether they only read, and since how many seconds; the
        name of the last command that it has sent here; and for how many seconds it has sent nothing."""

    @property
    def client_count(self) -> int: ...
    def clients(self) -> list[int]: ...
    def take_usage(self) -> list[tuple[bytes, int, float, list[int]]]:
        """How often each command was used since the last call, how many seconds that took, and for each number of
        binary digits how many calls took so many microseconds."""

    def turn(self) -> tuple[list[tuple[bytes, bool, Answer]], list[tuple[int, bytes]]]:
        """Read what has come. Returns operations for the cluster, each with whether it only reads and where its result
        belongs; and clients with bytes that are not for here, or with none at their end."""

# Services, and the Redis commands that are used most.

class OperationRunner:
    """`runtime.logged_service.OperationRunner`."""

    present: tuple[bytes, Context] | None

    def __init__(
        self,
        execute: Callable[[bytes, Context], bytes],
        words: memoryview | None,
        on_trouble: Callable[[object, bytes, Context], None],
        calls: CallLog | None = None,
    ) -> None: ...
    def execute(self, operation: bytes, context: Context) -> bytes: ...

def have_types(values: Iterable[Any], types: frozenset[type]) -> bool:
    """`quorate.objects.values.typed.have_types_in_python`."""

class DirectCalls:
    """Calls methods of replicated objects for `quorate.objects.engine.service.ObjectsService`."""

    def __init__(
        self,
        table: Table[Any],
        stored: array[int],
        budget: array[int],
        begin: Callable[[Context], Request | None],
        slow_path: Callable[[bytes, Context], bytes],
        raised: Callable[[Exception, Context], bytes | None],
    ) -> None: ...
    def execute(self, operation: bytes, context: Context) -> bytes:
        """`ObjectsService.execute`. What is not one call of a known method, on an object that exists, is left to
        *slow_path*."""

    def learn(self, plans: dict[str, dict[str, Plan]]) -> None:
        """Call these methods from now on, by the names of their classes and their own."""

class Clock:
    """`quorate.redis.engine.clock.Clock`."""

    milliseconds: int
    offset: int
    version: int
    querying: bool
    state_format: int
    is_watching: bool
    watcher: Any

class HotCommands:
    """Executes operations for a `quorate.redis.engine.keyspace.Keyspace`."""

    def __new__(
        cls,
        keyspace: object,
        largest_reply: int,
        purged: tuple[int, int],
        work: tuple[int, int, int, int, int],
        slow_path: Callable[[bytes, Context, tuple[bytes, int] | None], bytes],
    ) -> HotCommands:
        """*purged* says how many expired keys are removed with each command; and with each operation, in format 1 of
        the state. *work* is the budget of an operation, and what a command, an argument, an addition and watching an
        argument cost. *slow_path* gets the operations that are not for this part, and what it has begun."""

    def execute(self, operation: bytes, context: Context) -> bytes:
        """`RedisService.execute`."""

    def begin(self, operation: bytes, context: Context) -> tuple[bytes, int] | None:
        """Execute the first commands of an operation. Returns their replies and how many they are; -1: all of them.
        None: nothing was done."""

    def only_reads(self, operation: bytes) -> bool:
        """Whether all commands only read. False: Python has to tell."""

    def query(self, operation: bytes, prefixes: tuple[bytes, ...] = ...) -> bytes | None:
        """The answer to commands that only read; None: Python has to look at them."""
