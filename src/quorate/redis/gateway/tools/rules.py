"""Redis ACL rules on commands, keys and channels, for users created by ACL SETUSER.

The gateway checks each command of such a user, and the cluster executes it as the client `default`. The rules can
therefore only restrict that client's permissions.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import lru_cache
from hashlib import sha256
from hmac import compare_digest
from typing import Final, NamedTuple

from quorate.redis.engine.catalogue import COMMANDS
from quorate.redis.engine.command import is_arity_right
from quorate.redis.engine.errors import (
    NO_PERMISSION_FOR_CHANNEL,
    NO_PERMISSION_FOR_KEY,
    CommandError,
    no_permission_for,
    wrong_arity,
)
from quorate.redis.engine.glob import matcher
from quorate.redis.gateway.tools.command_facts import CATEGORIES, CommandFacts, facts_of, keys_and_flags, known_facts

_CHANNELS: Final = {
    **dict.fromkeys(("publish", "spublish"), slice(1, 2)),
    **dict.fromkeys(("subscribe", "psubscribe", "ssubscribe"), slice(1, None)),
}
"""Positions of each command's channel arguments."""
SCRIPTS: Final = frozenset({"eval", "eval_ro", "evalsha", "evalsha_ro", "fcall", "fcall_ro"})
_WRITING: Final = frozenset({"update", "insert", "delete"})
_digest: Final = re.compile(rb"[0-9a-f]{64}").fullmatch
_pattern_of_keys: Final = re.compile(rb"(?:%(R|W|RW|WR))?~(.*)", re.DOTALL | re.IGNORECASE).fullmatch


class KeyPattern(NamedTuple):
    """Keys that a user may read, write or both."""

    may: bytes
    """The permitted access: R, W or RW."""
    pattern: bytes

    def __bytes__(self) -> bytes:
        return b"~" + self.pattern if len(self.may) == 2 else b"%%%b~%b" % (self.may, self.pattern)


@dataclass(frozen=True, slots=True)
class Rules:
    """The rules of one user. A new user may do nothing."""

    is_on: bool = False
    needs_password: bool = True
    digests: frozenset[bytes] = frozenset()
    """The passwords, as SHA-256 in hexadecimal."""
    commands: frozenset[str] = frozenset()
    """The names of all commands and subcommands that are allowed."""
    wording: tuple[bytes, ...] = (b"-@all",)
    """The rules on commands as written in ACL SETUSER, such as `+@read`, for display."""
    keys: tuple[KeyPattern, ...] = ()
    channels: tuple[bytes, ...] = ()

    def accepts(self, password: bytes) -> bool:
        """Whether AUTH succeeds with this password."""
        digest = _digest_of(password)
        is_right = any(compare_digest(digest, known) for known in self.digests)
        return self.is_on and (is_right or not self.needs_password)

    def changed(self, words: Iterable[bytes]) -> Rules:
        """Return a copy with the ACL SETUSER modifiers *words* applied. Raises CommandError."""
        rules = self
        for word in words:
            try:
                rules = rules._changed(word)
            except ValueError as error:
                raise CommandError(
                    b"ERR Error in ACL SETUSER modifier '%b': %b" % (word, str(error).encode())
                ) from None
        return rules

    def _changed(self, word: bytes) -> Rules:
        if (simple := _SIMPLE.get(word.lower())) is not None:
            return simple(self)
        if found := _pattern_of_keys(word):
            if _ALL_KEYS in self.keys:
                raise _useless("keys")
            may = b"RW" if len(found[1] or b"RW") == 2 else found[1].upper()
            return replace(self, keys=(*self.keys, KeyPattern(may, found[2])))
        match word[:1]:
            case b"&":
                if b"*" in self.channels:
                    raise _useless("channels")
                return replace(self, channels=(*self.channels, word[1:]))
            case b"+" | b"-":
                return self._with_command(word.lower())
            case b">" | b"#":
                digest = _digest_of(word[1:]) if word[:1] == b">" else word[1:]
                if _digest(digest) is None:
                    raise ValueError(
                        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal "
                        "characters"
                    )
                return replace(self, digests=self.digests | {digest}, needs_password=True)
            case b"<" | b"!":
                digest = _digest_of(word[1:]) if word[:1] == b"<" else word[1:]
                if digest not in self.digests:
                    raise ValueError("The password you are trying to remove from the user does not exist")
                return replace(self, digests=self.digests - {digest})
            case b"(":
                raise ValueError("quorate: selectors are not supported")
        raise ValueError("Syntax error")

    def _with_command(self, word: bytes) -> Rules:
        name = word[1:].decode(errors="replace")
        if name.startswith("@"):
            chosen = {each for each, facts in known_facts().items() if name[1:] in facts.categories}
            is_known = name[1:] in CATEGORIES
        else:
            chosen = {each for each in known_facts() if each == name or each.startswith(name + "|")}
            is_known = bool(chosen)
        if not is_known:
            raise ValueError("Unknown command or category name in ACL")
        commands = self.commands | chosen if word.startswith(b"+") else self.commands - chosen
        if commands == self.commands:
            return self
        opposite = (b"-" if word.startswith(b"+") else b"+") + word[1:]
        wording = tuple(rule for rule in self.wording if rule not in (word, opposite))
        return replace(self, commands=commands, wording=(*wording, word))

    def refusal(self, words: list[bytes]) -> CommandError | None:
        """Return the error for a forbidden command, or None if it is allowed or unknown."""
        facts = facts_of(words)
        if facts is None or "no_auth" in facts.flags:
            return None
        if not is_arity_right(facts.arity, len(words)):
            return wrong_arity(facts.name)
        if facts.name not in self.commands:
            return no_permission_for(facts.name)
        if facts.name in SCRIPTS and not (_ALL_KEYS in self.keys and b"*" in self.channels):
            return CommandError(
                "NOPERM quorate: only users with all keys and channels may run scripts, since the gateway does not see "
                "which ones a script uses"
            )
        if not all(
            self._may_use_channel(facts.name, channel) for channel in words[_CHANNELS.get(facts.name, slice(0))]
        ):
            return CommandError(NO_PERMISSION_FOR_CHANNEL)
        return None if self._may_use_keys(facts, words) else CommandError(NO_PERMISSION_FOR_KEY)

    def denied_to_scripts(self) -> list[str]:
        """The commands that the replicas have to refuse when a script of this user calls them."""
        return _denied(self.commands)

    def _may_use_channel(self, command: str, channel: bytes) -> bool:
        """Whether the user may use a channel. A PSUBSCRIBE pattern must equal an allowed pattern literally."""
        if command == "psubscribe":
            return b"*" in self.channels or channel in self.channels
        return any(matcher(pattern)(channel) for pattern in self.channels)

    def _may_use_keys(self, facts: CommandFacts, words: list[bytes]) -> bool:
        if _ALL_KEYS in self.keys or not facts.key_specifications:
            return True
        if facts.name.startswith("sort") and {b"BY", b"GET"} & {word.upper() for word in words[2:]}:
            return False  # these options read keys that are not known in advance
        try:
            used = keys_and_flags(words)
        except CommandError:
            return False  # deny if the keys cannot be determined
        return all(self._may_use_key(key, set(flags)) for key, flags in used)

    def _may_use_key(self, key: bytes, flags: set[str]) -> bool:
        needed = (b"R" if "access" in flags else b"") + (b"W" if flags & _WRITING else b"")
        matching = [pattern.may for pattern in self.keys if matcher(pattern.pattern)(key)]
        return any(all(letter in may for letter in needed) for may in matching)


@lru_cache(maxsize=64)
def _denied(allowed: frozenset[str]) -> list[str]:
    """Return the service's commands that are not in *allowed*. Container commands are listed by subcommand."""
    parents = {name.partition("|")[0] for name in known_facts() if "|" in name}
    return sorted(name for name in known_facts().keys() - allowed - parents if name.partition("|")[0] in COMMANDS)


def _digest_of(password: bytes) -> bytes:
    return sha256(password).hexdigest().encode()


def _useless(kind: str) -> ValueError:
    """Return the error for adding a pattern when `*` is already allowed."""
    return ValueError(
        f"Adding a pattern after the * pattern (or the 'all{kind}' flag) is not valid and does not have any effect. "
        f"Try 'reset{kind}' to start with an empty list of {'patterns' if kind == 'keys' else kind}"
    )


_ALL_KEYS: Final = KeyPattern(b"RW", b"*")
_SIMPLE: Final[dict[bytes, Callable[[Rules], Rules]]] = {
    b"on": lambda rules: replace(rules, is_on=True),
    b"off": lambda rules: replace(rules, is_on=False),
    b"nopass": lambda rules: replace(rules, needs_password=False, digests=frozenset()),
    b"resetpass": lambda rules: replace(rules, needs_password=True, digests=frozenset()),
    b"allkeys": lambda rules: replace(rules, keys=(_ALL_KEYS,)),
    b"~*": lambda rules: replace(rules, keys=(_ALL_KEYS,)),
    b"resetkeys": lambda rules: replace(rules, keys=()),
    b"allchannels": lambda rules: replace(rules, channels=(b"*",)),
    b"&*": lambda rules: replace(rules, channels=(b"*",)),
    b"resetchannels": lambda rules: replace(rules, channels=()),
    **dict.fromkeys(
        (b"allcommands", b"+@all"),
        lambda rules: replace(rules, commands=frozenset(known_facts()), wording=(b"+@all",)),
    ),
    **dict.fromkeys((b"nocommands", b"-@all"), lambda rules: replace(rules, commands=frozenset(), wording=(b"-@all",))),
    b"reset": lambda rules: Rules(),
    b"clearselectors": lambda rules: rules,
    b"sanitize-payload": lambda rules: rules,
}
"""The modifiers that take no argument. `sanitize-payload` is a no-op, as replicas check every RESTORE payload."""
