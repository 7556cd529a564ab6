"""The index of a former `Map` is completed wherever its state goes. `sortedcontainers` is the judge."""

from itertools import count
from random import Random

import pytest
from sortedcontainers import SortedDict

import quorate
from quorate.core.ports import Context
from quorate.folders.folder import load_replica
from quorate.messages.protocol import FetchState
from quorate.objects.containers import btree, index_trees, sorted_map
from quorate.runtime.disk.durability import find
from support.core.history import Shop

PLAIN = "m: quorate.Map[int, int] = quorate.Map()"
KEYS = range(600)


def change(bank, model, random):
    removed, added = random.sample(list(model), 2), dict.fromkeys(random.sample(KEYS, 3), random.choice(KEYS))
    bank["a"].do(f"list(map(self.m.pop, {removed})); self.m.update({added})")
    for key in removed:
        del model[key]
    model.update(added)


def asking(group):
    """Send the bank's calls through the group. Its primary adds no empty batches, so there is one tick per call."""
    for replica in range(4):
        group.core(replica).guard.tick_rests_until = 1 << 62
    session, timestamps = group.open_session(timestamp=2), count(1)

    def ask(operation, only_reads):
        group.replies.clear()
        group.submit(group.request((operation,), session, next(timestamps)))
        return next(reply.results[0] for _, reply in group.replies if isinstance(reply.results, tuple))

    return ask


def restored(shop, name):
    shop.run("restore", folder := shop.folder.with_name(name), "--yes")
    found = find(load_replica(folder / "replica-0"))
    found.keeper.close()
    return found.service.inner


@pytest.mark.usefixtures("replicas_in_process")
def test_it_survives_a_state_transfer_a_restore_and_restarts(bank_of, tmp_path, monkeypatch):
    monkeypatch.setattr(sorted_map, "INDEXED_PER_CALL_MAX", 10)
    monkeypatch.setattr(index_trees, "ENTRIES_AT_ONCE", 3)
    monkeypatch.setattr(btree, "FANOUT", 4)
    bank, random = bank_of(PLAIN), Random(1)
    shop = Shop(tmp_path, service=bank.path.stem)
    group, entries = shop.group, dict.fromkeys(random.sample(KEYS, 300), 0)
    bank.ask, model = asking(group), SortedDict(entries)
    bank["a"].do(f"self.m.update({entries})")
    bank.switch(PLAIN.replace("Map", "SortedMap"))
    for stopped, calls in (((), 5), ((2,), 24), ((), 8)):
        group.stopped = set(stopped)
        for _ in range(calls):
            change(bank, model, random)
    group.advance(3000)
    assert any(isinstance(message, FetchState) for sender, message in group.sent if sender == 2)
    group.stopped = {3}  # so checkpoints need the digest of the replica that has fetched the state

    copies = []
    for name in ("from-full-backup", "from-increment"):
        change(bank, model, random)
        shop.back_up()
        copies.append((restored(shop, name), model.copy()))

    del bank.ask
    for service, expected in (*copies, (group.services[2], model)):
        bank.service, bank.number = service, 1000
        assert service.next_deadline() == 0
        with pytest.raises(quorate.IndexNotReady):
            bank["a"].show("self.m.range()")
        while bank.service.next_deadline() == 0:
            change(bank, expected, random)
            bank.service.tick(Context(b"", bank.time, b"", 1))
            if bank.number % 10 == 0:
                bank.restart()
        assert bank["a"].show("self.m.range()") == str(list(expected.items()))
        assert bank["a"].show("list(reversed(self.m))") == str(list(reversed(expected)))
