"""Correctness checker for simulations with membership changes.

Nodes are identified by address. Votes are checked per configuration, and executions as one history across all.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Protocol

from quorate.config import ClusterConfiguration
from quorate.lab.sim.checkers import Details, Judge
from quorate.lab.sim.votes import Votes
from quorate.messages.protocol import Commit, Message, Prepare, PrePrepare
from quorate.messages.records import Record, ViewRecord


class AddressBook(Protocol):
    """Maps between node addresses and replica ids."""

    configurations: dict[int, ClusterConfiguration]

    def id_at(self, address: int) -> int:
        """The id of a node in its own configuration."""

    def address_in(self, configuration: ClusterConfiguration, replica_id: int) -> int:
        """Return the address of the node with this id in *configuration*."""


class ChangingJudge(Judge):
    """A `Judge` that also checks that each sequence number is voted on in only one configuration (MEMBER-4)."""

    def __init__(self, places: AddressBook, correct_replicas: set[int], correct_clients: set[bytes]) -> None:
        super().__init__(correct_replicas, correct_clients)
        self._places = places
        self._votes_in: defaultdict[int, Votes] = defaultdict(lambda: Votes(self.accuse))
        self._voted_in: dict[int, int] = {}
        """The configuration in which a correct replica voted on each sequence number."""
        self._views_written: dict[tuple[int, bytes], int] = {}
        """The configuration in which each view record was written, by (node, frame)."""

    def see_persisted(self, replica: int, record: Record) -> None:
        """Track a record that a correct replica wrote to its disk, or read from it at startup."""
        number = self._places.configurations[replica].number
        if (
            not isinstance(record, ViewRecord)
            or self._views_written.setdefault((replica, record.frame), number) == number
        ):
            self._votes_in[number].see_persisted(self._places.id_at(replica), record)

    def see_sent(self, replica: int, message: Message) -> None:
        """Check a message sent by a correct replica. Relayed messages are ignored."""
        number, own = self._places.configurations[replica].number, self._places.id_at(replica)
        if getattr(message, "replica", None) != own:
            return
        self._votes_in[number].see_sent(own, message)
        if isinstance(message, PrePrepare | Prepare | Commit):
            first = self._voted_in.setdefault(message.sequence_number, number)
            if first != number:
                self.accuse(
                    "border", f"{message.sequence_number} is voted on in the configurations {first} and {number}"
                )

    def _hear_refused(self, replica: int, details: Details) -> None:
        configuration, sender = self._places.configurations[replica], details["sender"]
        if isinstance(sender, int):
            is_member = sender < configuration.replica_count
            details = details | {"sender": self._places.address_in(configuration, sender) if is_member else None}
        super()._hear_refused(replica, details)
