"""The Redis users of a gateway. AUTH chooses which client of the cluster executes the commands of a connection.

Without AUTH the user is `default`. If that has a password, nothing is executed before AUTH. If it has none, the same
holds for strangers, which can only become a user that has a password file.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from hashlib import sha256
from hmac import compare_digest
from typing import Final, NamedTuple

from quorate.gateways.ports import Invoker
from quorate.redis.gateway.tools.rules import Rules

DEFAULT: Final = b"default"
USERS_MAX: Final = 1000
"""Maximum number of users created by ACL SETUSER."""


class User(NamedTuple):
    """A Redis user, with the cluster client (*invoker*) that executes its commands."""

    name: bytes
    password: bytes | None
    """The password, or None to accept any."""
    invoker: Invoker
    may_only_read: bool = False
    prefixes: tuple[bytes, ...] = ()
    """The allowed key prefixes, or empty for all keys.

    Like `may_only_read`, this is only for the ACL command to report; the replicas enforce both.
    """
    rules: Rules | None = None
    """The rules of a user created by ACL SETUSER, which the gateway enforces."""


class Users:
    """The users of a gateway; one of them is `default`."""

    def __init__(self, default: User, others: Iterable[User] = ()) -> None:
        self._users = {user.name: user for user in (default, *others)}

    @property
    def default(self) -> User:
        """The user of a new connection."""
        return self._users[DEFAULT]

    @property
    def is_open(self) -> bool:
        """Whether `default` has no password."""
        return self.default.password is None

    @property
    def are_several(self) -> bool:
        """Whether AUTH can change the user of a connection."""
        return len(self._users) > 1

    def __iter__(self) -> Iterator[User]:
        """All users, in the order of their names."""
        return iter(sorted(self._users.values(), key=lambda user: user.name))

    def get(self, name: bytes) -> User | None:
        """Return the user called *name*, or None."""
        return self._users.get(name)

    def named(self, name: bytes) -> User:
        """The user with this name, which has to exist."""
        return self._users[name]

    def change_password(self, name: bytes, password: bytes) -> None:
        """Set a user's password. Connections that are already authenticated stay open."""
        self._users[name] = self._users[name]._replace(password=password)

    def set_rules(self, name: bytes, rules: Rules) -> None:
        """Create or update an ACL SETUSER user. The cluster executes its commands as `default`."""
        self._users[name] = User(name, None, self.default.invoker, rules=rules)

    def remove(self, name: bytes) -> None:
        """Forget a user."""
        del self._users[name]

    def find(self, name: bytes, password: bytes) -> User | None:
        """Return the user if *password* is correct, or None. The timing does not reveal whether the name exists."""
        user = self._users.get(name)
        if user is not None and user.rules is not None:
            return user if user.rules.accepts(password) else None
        expected = b"" if user is None or user.password is None else user.password
        is_right = compare_digest(sha256(expected).digest(), sha256(password).digest())
        return user if user is not None and (user.password is None or is_right) else None
