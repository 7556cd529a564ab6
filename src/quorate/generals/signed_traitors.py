"""Traitor strategies for signed messages, one function each (L82 section 4).

A traitor holds the keys of all traitors, so they may sign for one another, and every signed order
that reached him. He may withhold, delay, split, build chains of traitors only, and try what A4 rules
out. What he can not do is sign for a loyal general.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import NamedTuple

from quorate.generals.orders import Order
from quorate.generals.problem import Problem
from quorate.generals.signatures import Keyring, SignedOrder
from quorate.generals.traitors import draw


class Letter(NamedTuple):
    receiver: int
    signed_order: SignedOrder


@dataclass(frozen=True)
class Vantage:
    """What one traitor sees at the start of a round."""

    problem: Problem
    round: int
    last_round: int
    traitor: int
    neighbours: tuple[int, ...]
    """The lieutenants that this traitor can reach."""
    heard: Mapping[int, tuple[SignedOrder, ...]]
    """The signed orders that this traitor received, by round."""
    keyring: Keyring

    @property
    def is_commander(self) -> bool:
        return self.traitor == self.problem.commander

    def issue(self, order: Order) -> SignedOrder:
        """Sign an order as the commander, who must be a traitor."""
        return self.keyring.sign(SignedOrder(order), self.problem.commander)

    def news(self, round_: int) -> Iterator[SignedOrder]:
        """Yield the signed orders that were new to this traitor in *round_* and that he has not signed, one per
        order.
        """
        known = {each.order for earlier in range(1, round_) for each in self.heard.get(earlier, ())}
        for signed_order in self.heard.get(round_, ()):
            if signed_order.order not in known and self.traitor not in signed_order.signers:
                known.add(signed_order.order)
                yield signed_order

    def relays(self) -> Iterator[Letter]:
        """Yield the messages that a loyal lieutenant would send now: each new order, with his signature added."""
        for signed_order in self.news(self.round - 1):
            yield from self.to_others(self.keyring.sign(signed_order, self.traitor))

    def to_others(self, signed_order: SignedOrder) -> Iterator[Letter]:
        """Address a signed order to every reachable lieutenant who has not signed it."""
        for receiver in self.neighbours:
            if receiver not in signed_order.signers:
                yield Letter(receiver, signed_order)


SignedStrategy = Callable[[Vantage], Iterable[Letter]]


def silent(vantage: Vantage) -> Iterator[Letter]:
    """Never sends anything."""
    yield from ()


def constant(vantage: Vantage) -> Iterator[Letter]:
    """As commander, sends the false order. As lieutenant, relays only the false order."""
    yield from _steer(vantage, lambda receiver, path: vantage.problem.lie)


def split(vantage: Vantage) -> Iterator[Letter]:
    """Sends the true order to even-numbered generals, and the false one to odd-numbered ones."""
    problem = vantage.problem
    yield from _steer(vantage, lambda receiver, path: problem.lie if receiver % 2 else problem.order)


def random(vantage: Vantage) -> Iterator[Letter]:
    """Sends each receiver the true order, the false one or nothing, chosen by the seed."""
    problem = vantage.problem
    sides = (problem.order, problem.lie, None)
    yield from _steer(vantage, lambda receiver, path: sides[draw(problem.seed, (receiver, path), 3)])


def path_dependent(vantage: Vantage) -> Iterator[Letter]:
    """Sends the false order if the signers' and receiver's numbers have an odd sum, and otherwise the true one."""
    problem = vantage.problem
    yield from _steer(vantage, lambda receiver, path: problem.lie if (sum(path) + receiver) % 2 else problem.order)


def _steer(vantage: Vantage, wanted: Callable[[int, tuple[int, ...]], Order | None]) -> Iterator[Letter]:
    """Yield a traitor's messages so that each receiver gets only the order `wanted(receiver, signers)`.

    A commander issues that order. A lieutenant cannot forge a loyal commander's signature, so he only withholds the
    other orders.
    """
    if vantage.is_commander:
        if vantage.round == 1:
            for receiver in vantage.neighbours:
                order = wanted(receiver, (vantage.traitor,))
                if order is not None:
                    yield Letter(receiver, vantage.issue(order))
        return
    for letter in vantage.relays():
        if letter.signed_order.order == wanted(letter.receiver, letter.signed_order.signers):
            yield letter


def colluding(vantage: Vantage) -> Iterator[Letter]:
    """Traitors pass a second order around among themselves and show it to one loyal lieutenant, late.

    Everybody gets the order in round 1. The lie, signed by traitors only, one a round, surfaces when
    they run out of signatures or of rounds. With more than m traitors it can surface in round m+1,
    when nobody has time to pass it on: this is why Theorem 2 stops at m traitors.
    """
    problem = vantage.problem
    if problem.is_commander_loyal:
        return
    if vantage.is_commander and vantage.round == 1:
        yield from vantage.to_others(vantage.issue(problem.order))
    conspirators = sorted(problem.traitors - {problem.commander})[: vantage.last_round - 1]
    last = conspirators[-1] if conspirators else problem.commander
    if vantage.traitor == last and vantage.round == len(conspirators) + 1:
        hidden = vantage.issue(problem.lie)
        for conspirator in conspirators:
            hidden = vantage.keyring.sign(hidden, conspirator)
        loyal = [receiver for receiver in vantage.neighbours if receiver not in problem.traitors]
        yield from (Letter(receiver, hidden) for receiver in loyal[:1])


def late(vantage: Vantage) -> Iterator[Letter]:
    """Sends all that a loyal general would, one round too late."""
    if vantage.is_commander:
        if vantage.round == 2:
            yield from vantage.to_others(vantage.issue(vantage.problem.order))
        return
    for signed_order in vantage.news(vantage.round - 2):
        yield from vantage.to_others(vantage.keyring.sign(signed_order, vantage.traitor))


def forged(vantage: Vantage) -> Iterator[Letter]:
    """Sends the false order under a loyal general's forged signature.

    The victim is a loyal commander, else the first loyal lieutenant; a traitorous commander first
    sends his order as he should.
    """
    problem = vantage.problem
    if vantage.is_commander and vantage.round == 1:
        yield from vantage.to_others(vantage.issue(problem.order))
    if problem.is_commander_loyal:
        chain = vantage.keyring.forge(SignedOrder(problem.lie), problem.commander, vantage.traitor)
    elif problem.loyal_lieutenants:
        genuine = vantage.issue(problem.lie)
        chain = vantage.keyring.forge(genuine, problem.loyal_lieutenants[0], vantage.traitor)
    else:
        return
    if not vantage.is_commander:
        chain = vantage.keyring.sign(chain, vantage.traitor)
    if vantage.round == len(chain.signers):
        yield from vantage.to_others(chain)


def altered(vantage: Vantage) -> Iterator[Letter]:
    """Changes the order under signatures that are genuine, and signs the result."""
    problem = vantage.problem
    if vantage.is_commander and vantage.round == 1:
        yield from vantage.to_others(vantage.issue(problem.order))
    for genuine in vantage.news(vantage.round - 1):
        order = problem.lie if genuine.order == problem.order else problem.order
        changed = SignedOrder(order, genuine.signers, genuine.signatures)
        yield from vantage.to_others(vantage.keyring.sign(changed, vantage.traitor))


def repeated_signer(vantage: Vantage) -> Iterator[Letter]:
    """Delays an order by one round, and signs it twice so that the chain's length matches the round."""
    if vantage.is_commander:
        chains = [vantage.issue(vantage.problem.order)] if vantage.round == 2 else []
    else:
        news = vantage.news(vantage.round - 2)
        chains = [vantage.keyring.sign(signed_order, vantage.traitor) for signed_order in news]
    for chain in chains:
        yield from vantage.to_others(vantage.keyring.sign(chain, vantage.traitor))


def truncated_chain(vantage: Vantage) -> Iterator[Letter]:
    """Removes the commander's signature, and with it the proof of who gave the order."""
    if vantage.is_commander:
        chains = [SignedOrder(vantage.problem.order)] if vantage.round == 1 else []
    else:
        chains = [
            vantage.keyring.sign(SignedOrder(each.order, each.signers[1:], each.signatures[1:]), vantage.traitor)
            for each in vantage.news(vantage.round - 1)
        ]
    for chain in chains:
        yield from vantage.to_others(chain)


SIGNED_STRATEGIES: Mapping[str, SignedStrategy] = MappingProxyType(
    {
        "silent": silent,
        "constant": constant,
        "split": split,
        "random": random,
        "path-dependent": path_dependent,
        "colluding": colluding,
        "late": late,
        "forged": forged,
        "altered": altered,
        "repeated-signer": repeated_signer,
        "truncated-chain": truncated_chain,
    }
)
