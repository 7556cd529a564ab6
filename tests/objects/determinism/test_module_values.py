"""A call that stores a value of the module and changes it is refused, and the value is put back."""

import pytest

from support.objects.migrations import HEAD

CHANGES = {
    "['new']": ".append(1)",
    "{'a': 1}": ".update(b=2)",
    "{1}": ".add(2)",
    "deque([1], 3)": ".appendleft(2)",
    "Counter(a=1)": ".update('ab')",
    "bytearray(b'a')": ".append(1)",
    "Entry('a')": ".text += 'b'",
    "{'tags': [[]]}": "['tags'][0].append(1)",
    "([],)": "[0].append(1)",
}


@pytest.mark.parametrize("field", ["dict = {}", "quorate.Map = quorate.Map()"])
@pytest.mark.parametrize("value", CHANGES)
def test_it_is_refused_and_leaves_no_trace(bank_of, value, field):
    bank = bank_of("pass")
    bank.switch(f"x: {field}", HEAD.replace("@quorate.replicated", f"DEFAULT = {value}\n@quorate.replicated"))
    before, change = bank["a"].show("DEFAULT"), f"self.x.setdefault(1, DEFAULT){CHANGES[value]}"
    for code in (change, f"{change}; 1 / 0"):
        with pytest.raises(TypeError, match=r"store `copy.deepcopy\(DEFAULT\)`"):
            bank["a"].do(code)
        assert bank["a"].show("DEFAULT") == before
    bank["a"].do("self.x[1] = DEFAULT")
    bank["a"].do(change)
    assert bank["a"].show("DEFAULT") == before != bank["a"].show("self.x[1]")
