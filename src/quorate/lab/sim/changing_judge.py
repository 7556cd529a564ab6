"""The judge of a world whose members change. It knows nodes by their addresses, and judges votes in each configuration
apart. What is executed is one history across all of them."""

from __future__ import annotations

from collections import defaultdict
from typing import Protocol

from quorate.config import ClusterConfiguration
from quorate.lab.sim.checkers import Details, Judge
from quorate.lab.sim.votes import Votes
from quorate.messages.protocol import Commit, Message, Prepare, PrePrepare
from quorate.messages.records import Record, ViewRecord


class Places(Protocol):
    """Who is who."""

    configurations: dict[int, ClusterConfiguration]

    def id_at(self, address: int) -> int:
        """The id of a node in its own configuration."""

    def address_in(self, configuration: ClusterConfiguration, replica_id: int) -> int:
        """The node that has this id there."""


class ChangingJudge(Judge):
    """It also checks that each sequence number is voted on in one configuration alone (MEMBER-4)."""

    def __init__(self, places: Places, correct_replicas: set[int], correct_clients: set[bytes]) -> None:
        super().__init__(correct_replicas, correct_clients)
        self._places = places
        self._votes_in: defaultdict[int, Votes] = defaultdict(lambda: Votes(self.accuse))
        self._voted_in: dict[int, int] = {}
        """By sequence number the configuration in which a correct replica has voted on it."""
        self._views_written: dict[tuple[int, bytes], int] = {}
        """By node and frame the configuration in which the record of a view was written."""

    def see_persisted(self, replica: int, record: Record) -> None:
        """A correct replica has written a record to its disk, or has found it there."""
        number = self._places.configurations[replica].number
        if (
            not isinstance(record, ViewRecord)
            or self._views_written.setdefault((replica, record.frame), number) == number
        ):
            self._votes_in[number].see_persisted(self._places.id_at(replica), record)

    def see_sent(self, replica: int, message: Message) -> None:
        """A correct replica has sent a message. Messages of others that it passes on do not count."""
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
