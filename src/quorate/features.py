"""The first state format that has each feature: test with `state_format >= features.NAME`.

Old and new replicas must give equal results, so a released format never changes (docs/reference/formats.md). The
values are plain integers, because they are compared for every command.
"""

from typing import Final

# Format 2
TIME_AFTER_CLOCK_ERRORS: Final = 2  # the agreed time advances after the clocks were ahead
FORMAT_IN_CHECKPOINTS: Final = 2
LARGE_RESULTS_BY_DIGEST: Final = 2  # a checkpoint holds only the digest of a large result

# Format 2: Redis
EXTENDED_COMMANDS: Final = 2  # options, sections of INFO, and the commands whose rows name format 2
EXTENDED_OPERATIONS: Final = 2  # operations for subscriptions, tracking and blocking commands
PIECES: Final = 2  # large commands and replies travel in pieces
CONFIG_SET: Final = 2
CONFIGURABLE_STRING_LIMIT: Final = 2
WATCH_SEES_REMOVALS: Final = 2
INCREMENTAL_EXPIRY: Final = 2
SCALED_SCANS: Final = 2  # the step of a scan grows with the value
BITMAP_EDGE_CASES: Final = 2

# Format 3
RECONFIGURATION: Final = 3
APPROVALS: Final = 3  # and the audit log
CLOCK_JUMPS: Final = 3  # the agreed time ignores jumps of the clocks while it is ahead of them
LIMIT_PER_RESULT: Final = 3  # no result is dropped because earlier ones have filled the reply
REQUEST_DIGESTS: Final = 3  # a request may be authenticated by its digest (REQ-6)
ALL_SETTINGS_IN_FILE: Final = 3
PORTABLE_DECODE_ERRORS: Final = 3  # results do not quote a library's error
TYPED_CLASSES: Final = 3  # values keep their types; migrations and timers

# Format 3: Redis
WORK_BUDGET: Final = 3
PAGED_VALUES: Final = 3
PINNED_REPLIES: Final = 3  # a reply in pieces is kept until it is fetched
SMALL_PIECES: Final = 3  # the pieces of a reply fit into a small `reply_bytes_max`
MESSAGE_LOG: Final = 3  # published messages have their own table
SCRIPT_PERMISSIONS: Final = 3
PINNED_SCRIPTS: Final = 3  # scripts from SCRIPT LOAD are kept apart from those of EVAL
WAITING_IS_A_WRITE: Final = 3
STRICT_PARSING: Final = 3
STRICT_MAXMEMORY: Final = 3
REMOVAL_STATISTICS: Final = 3
PORTABLE_TRIGONOMETRY: Final = 3
COMPATIBLE_HYPERLOGLOGS: Final = 3
INTEGER_WRAPAROUND: Final = 3

# Format 4
TIME_RESET: Final = 4
RECEIPTS: Final = 4  # a session remembers which request it executed, where in the order, and when
EARLY_PROPOSALS: Final = 4  # a running cluster can turn that setting on
APPROVED_CHANGES_WIN: Final = 4  # over an ordinary client with the same key or name
LASTING_SESSIONS: Final = 4  # sessions of one key open independently, and need no new opening after a rest
FAIR_LOCKS: Final = 4  # waiters are served in order, and a free lock is not stored
DELEGATIONS: Final = 4  # a mount may cache a volume, and other clients' changes recall that right
STREAMED_WRITES: Final = 4  # a file's writes can be in flight together, and are hashed once less
DISK_ALARM: Final = 4  # nearly full disks refuse growth, and the first volume fits the disks
REQUEST_BUDGET: Final = 4  # a request ends at a budget of work (EXEC-3)
TRACEBACKS: Final = 4  # the exception of a method carries the frames of the user's code
OBJECT_INSPECTION: Final = 4  # the calls of `quorate objects`
VOLUME_ADMINISTRATION: Final = 4  # volumes can be removed, and leases listed
GUESSES_ONLY_WARN: Final = 4  # what only looks like a mistake refuses no upgrade and no call
PORTABLE_ENVIRONMENT: Final = 4  # new versions of classes run in UTC and the C locale
UNANNOTATED_FIELDS: Final = 4
RETURNED_VIEWS: Final = 4  # a method may return the view of a dictionary
MEASURED_LUA_PRICES: Final = 4
TYPED_REFUSALS: Final = 4  # an error that a Redis script returns is never taken for the service's own refusal
RANK_RANGES_IGNORE_OFFSET: Final = 4  # as Redis does in ZRANGE key 0 9 LIMIT 1 -1

# Format 5
NET_CHANGES: Final = 5  # a write that changes nothing is in no checksum, call log or charge
UNIFORM_LIMITS: Final = 5  # classes with simple fields are charged and rolled back like all others
READS_NEVER_WRITE: Final = 5  # an entry of a Map or Log that a method only reads or logs stays as it is stored
DATED_RESTORES: Final = 5  # the audit entry of a joint restore has its time, and the end of the restored history
IDLE_SESSIONS_CLOSE: Final = 5  # and a checkpoint limits a client's results by their encoded size
TIMERS_BY_OBJECT: Final = 5  # deleting an object removes its timers
LEASE_GRACE: Final = 5  # the leases of the batteries outlast an outage
RETURNED_DELIVERIES: Final = 5  # a cancelled `take` gives its item back
NEWCOMERS_FOLLOW_LOG: Final = 5  # a replica that can read this format answers FETCH-LOG
ORGANISATIONS: Final = 5  # keys have owners; auditors, permits and the setting `multi_party`
INCREMENTAL_MEMORY_COUNT: Final = 5  # turning on maxmemory counts the existing keys over many batches
IDEMPOTENT_SWITCH: Final = 5  # activating the class version in force changes nothing
STUCK_VOTES: Final = 5  # the setting `call_cpu_ms`; a replica that can read this format answers STUCK
HISTORY: Final = 5  # a running cluster can set `history_bytes`
SORTED_MAPS: Final = 5
IDEMPOTENCY_KEYS: Final = 5
JSON_CALLS: Final = 5  # replicas convert arguments and results, and describe them as JSON Schema
AGREED_VALUES: Final = 5  # in new versions of classes, clocks and `random` are agreed, and entropy is refused

# Format 6
SERVED_TO_CLIENTS: Final = 6  # clients refuse a cluster in an earlier format
REVOKE_OWNER: Final = 6  # one operation revokes all keys of an organisation
VERSION_FORMAT: Final = 6  # the catalogue records the format in which the version of the classes was activated
PLAIN_JSON: Final = 6  # one spelling in schemas; queries in OpenAPI's style; aliases; the place of a refused argument
EXCLUDED_FIELDS: Final = 6  # in new versions of classes, JSON calls omit a model's fields with `exclude=True`
DECLARED_CHECKS: Final = 6  # in new versions of classes, constraints are enforced, and pydantic judges its JSON
TEXT_VALUES: Final = 6  # URLs, addresses, networks and paths are values
SEPARATE_DRAWS: Final = 6  # in new versions of classes, each package has its own stream of `random`
SUSPENDED_CALLS: Final = 6  # a key that repeats dropped calls loses their methods for a while
SHARED_LIMIT: Final = 6  # the operations of one key in a batch share `call_cpu_ms`
STUCK_ROUNDS: Final = 6  # after a vote to run it, an operation has twice the limit instead of none
TIMER_POSITIONS: Final = 6  # a stuck timer is dropped alone
EQUAL_CALLS: Final = 6  # an idempotency key covers equal arguments, and only a method that has begun uses it up
ONCE_LIMIT_BY_OWNER: Final = 6  # with `multi_party`, an organisation's clients share one limit for their outcomes
MIXED_RANGES: Final = 6  # a range of a SortedMap skips the keys that cannot be compared with its bounds
SUBCLASS_RULES: Final = 6  # with `multi_party`, no built-in call gets around an override in a battery
EXACT_TYPE_SCHEMAS: Final = 6  # `*catalogue` describes records without the fields that they have lost
DROPPED_FIELDS: Final = 6  # in new versions of classes, results leave out the fields that a record has lost

# Format 6: Redis
REDIS_7_4: Final = 6  # fields of hashes expire; the commands whose rows name this feature, and their options

# Format 7
ENCRYPTED_LINKS: Final = 7  # members refuse the releases that cannot encrypt a link
HIDDEN_FIELDS: Final = 7  # in new versions of classes, watches leave out the fields that begin with `_`
GUARDED_DELETION: Final = 7  # in new versions of classes that name their caller, writers need a class's consent
READERS_WITHOUT_SCRIPTS: Final = 7  # Redis denies scripts to each new read-only key
EXTENDED_OUTCOMES: Final = 7  # an idempotency key without `keep` lasts 30 days, as far as its client has room
WORD_ERRORS: Final = 7  # a word that fits neither as JSON nor as text gets the error of its JSON value
ONE_CALL_BEHIND_DROP: Final = 7  # in the rest of that batch, each key gets one call and one timer
FILLERS_WITHOUT_TICK: Final = 7  # the batches that fill a checkpoint interval fire no timers
PLAIN_RECORDS: Final = 7  # in all versions of classes, the rules of docs/reference/constraints.md
MEMORY_IN_ERRORS: Final = 7  # a refusal for lack of room names memory as well as the disks
BOUNDED_REPLIES: Final = 7  # the headroom limits a Redis reply in pieces; a long result is not encoded in vain
ROWS_FOR_ADMINISTRATORS: Final = 7  # other keys cannot fill the access table
REPEAT_ERRORS: Final = 7  # an argument that repeats too much is told so
CONSUMER_ATTEMPTS: Final = 7  # a stream's consumer is created and seen when it tries to read or claim
LIBRARIES_IN_BACKUPS: Final = 7  # a full backup names the replicas' libraries, in a field that 0.6 refuses
COMPARABLE_KEYS: Final = 7  # a SortedMap refuses a key or bound of a kind that it lacks; `Map.after` an absent key
KEPT_TIMERS: Final = 7  # timers may repeat, and one that raises or is dropped waits alone for a retry
TIMELY_LEASES: Final = 7  # the timers of leases run first, and only a gap between ticks is an outage
WHOLE_VOLUME_NAMES: Final = 7  # a prefix that ends in a letter or a digit opens only the volume of that name
INDEXES: Final = 7
CURSORS: Final = 7  # the items of a Log keep their numbers when it becomes empty, and it counts changes of their order
GUARDED_CALLS: Final = 7  # in new versions of classes, own code cannot use its machine, or change a module's variable
ENUMS_IN_MIGRATIONS: Final = 7  # a version cannot both renumber an enum and bring a migration that gets its values
DISTINCT_KEYS: Final = 7  # a battery takes unequal keys for one only if one is the plain form of the other
RENAMES_IN_BATTERIES: Final = 7  # in new versions of classes, a battery's record gets no default for a renamed field
