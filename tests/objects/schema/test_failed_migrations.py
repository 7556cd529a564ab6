"""A migration that raises ends the call, whatever it raises and whoever catches it."""

import pytest

from quorate.core.ports import Context
from quorate.objects.outdated import is_outdated, mark_outdated
from quorate.objects.wire.exceptions import write_exception

USES_OF_MAP = [
    "self.x.get(1)",
    "self.x.pop(1, None)",
    "self.x.setdefault(1, []).append(9)",
    "self.x = dict(self.x.items())",
    "self.x = self.x.copy()",
    "list(self.x.values())",
    "(1, [2]) in self.x.items()",
    "self.x == {}",
    "try: self.x[1]\nexcept Exception: self.x[1] = []",
    "try: self.x[1]\nexcept Exception: raise RuntimeError('wrapped') from None",
]
USES_OF_LOG = ["self.x = list(self.x)", "[9] in self.x", "list(reversed(self.x))", "self.x.count([9])", "self.x[:]"]
ERRORS = [KeyError, IndexError, StopIteration, AttributeError, TypeError, ValueError]


def body(container, cls, migration=""):
    declared = f"Map[int, {cls}]" if container == "Map" else f"Log[{cls}]"
    method = f"\n@staticmethod\n@quorate.migration('lists')\ndef upgrade_x(old):\n    {migration}\n    return [old]"
    return f"x: quorate.{declared} = quorate.{container}(){method if migration else ''}"


def failing(bank_of, container, error):
    bank = bank_of(body(container, "int"))
    bank["a"].do("self.x = dict(enumerate([1, 2, 3]))" if container == "Map" else "self.x = [1, 2, 3]")
    return bank, lambda: bank.switch(body(container, "list[int]", f"if old == 2: raise {error.__name__}('mine')"))


@pytest.mark.parametrize("error", ERRORS)
@pytest.mark.parametrize(("container", "uses"), [("Map", USES_OF_MAP), ("Log", USES_OF_LOG)], ids=("Map", "Log"))
def test_no_use_of_a_container_gets_past_it(bank_of, container, uses, error):
    bank, switch = failing(bank_of, container, error)
    switch()
    for use in uses:
        with pytest.raises(error, match="mine"):
            bank["a"].do(use)
    bank.switch(body(container, "list[int]", "pass"))
    assert bank["a"].show("len(self.x), self.x[0], self.x[1], self.x[2]") == "(3, [1], [2], [3])"


def test_an_async_migration_runs_and_a_generator_is_refused(bank_of):
    bank, new = bank_of("euros: int = 0"), "cents: int = 0\n@quorate.migration('cents')\n"
    bank["a"].do("self.euros = 5")
    bank.switch(new + "def upgrade(self, old): yield")
    with pytest.raises(TypeError, match="has a `yield`"):
        bank["a"].do("pass")
    bank.switch(new + "async def upgrade(self, old): self.cents = 100 * old['euros']")
    assert bank["a"].show("self.cents") == "500"


@pytest.mark.parametrize("handler", ["pass", "raise RuntimeError('wrapped') from None"])
def test_a_timer_that_catches_it_is_tried_again(bank_of, handler):
    bank, switch = failing(bank_of, "Map", KeyError)
    code = f"try: self.x[1].append(7)\nexcept Exception: {handler}"
    bank["a"].do(f"quorate.call_later(1, self.do, {code!r})")
    switch()
    bank.service.tick(Context(b"", bank.service.next_deadline(), b"", 1))
    bank.switch(body("Map", "list[int]", "pass"))
    bank.service.tick(Context(b"", bank.service.next_deadline(), b"", 1))
    assert bank["a"].show("self.x[1]") == "[2, 7]"


def test_the_mark_is_independent_of_the_note_and_does_not_travel():
    marked, other = KeyError(), KeyError()
    mark_outdated(marked)
    other.add_note(*marked.__notes__)
    assert write_exception(marked) == write_exception(other)
    marked.__notes__.clear()
    assert (is_outdated(marked), is_outdated(other)) == (True, False)
