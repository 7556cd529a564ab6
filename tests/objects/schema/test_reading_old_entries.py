"""A log statement may read a container at one replica only, so reading has no effect."""

import logging
from contextlib import nullcontext

import pytest

from quorate.contract.service import digest_of
from quorate.runtime.method_output import _MethodHandler
from support.objects.migrations import HEAD

FIELDS = {"Map": "x: quorate.Map[int, Entry] = quorate.Map()", "Log": "x: quorate.Log[Entry] = quorate.Log()"}
MIGRATION = "\n@staticmethod\n@quorate.migration('notes')\ndef upgrade_x(old): return Entry(old[{!r}])"


def upgraded(bank_of, container, migration, state_format):
    bank = bank_of(FIELDS[container])
    bank.state_format = state_format
    bank["a"].do("self.x[0] = Entry('old')" if container == "Map" else "self.x.append(Entry('old'))")
    bank.switch(FIELDS[container] + migration, HEAD.replace("text: str", "text: str\n    note: str = ''"))
    bank["a"].do("pass")
    return bank


@pytest.mark.parametrize("state_format", [4, 5])
@pytest.mark.parametrize("migration", ["", MIGRATION.format("text")], ids=["default", "migration"])
@pytest.mark.parametrize("container", FIELDS)
def test_an_old_entry_is_stored_only_when_it_changes(bank_of, container, migration, state_format):
    bank = upgraded(bank_of, container, migration, state_format)
    before = digest_of(bank.service, 1)
    bank["a"].do("repr(self.x)")
    assert (digest_of(bank.service, 2) == before) == (state_format == 5)
    bank["a"].do("self.x[0].note = 'new'")
    assert bank["a"].show("self.x[0]") == "Entry(text='old', note='new')"


@pytest.mark.parametrize("state_format", [4, 5])
@pytest.mark.parametrize("container", FIELDS)
def test_an_entry_that_cannot_be_migrated_can_be_logged_and_replaced(bank_of, container, state_format, monkeypatch):
    monkeypatch.setattr(logging.getLogger("bank"), "handlers", [_MethodHandler()])
    monkeypatch.setattr(logging.getLogger("bank"), "propagate", False)
    bank = upgraded(bank_of, container, MIGRATION.format("missing"), state_format)
    with pytest.raises(KeyError) if state_format == 4 else nullcontext():
        bank["a"].do("import logging; logging.getLogger('bank').error('%s', self.x)")
    bank["a"].do("self.x[0] = Entry('new')")
    assert bank["a"].show("self.x[0].text") == "'new'"
