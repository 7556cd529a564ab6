"""Each operator between a `Map`, a `Log` or a view and another container works as with a `dict` or a `list`."""

import operator
from collections import ChainMap, Counter, OrderedDict, UserDict, UserList, defaultdict, deque
from collections.abc import MappingView
from itertools import product
from types import MappingProxyType

import pytest

import quorate

BINARY = ["add", "sub", "mul", "mod", "or_", "and_", "xor"]
OPERATORS = [*BINARY, *(f"i{name.rstrip('_')}" for name in BINARY), "eq", "ne", "lt", "le", "gt", "ge"]
OURS = {
    "Log": lambda _, sequence, items: sequence(items),
    "Map": lambda mapping, _, items: mapping(items),
    "keys": lambda mapping, _, items: mapping(items).keys(),
    "values": lambda mapping, _, items: mapping(items).values(),
    "items": lambda mapping, _, items: mapping(items).items(),
}
PYTHONS = {
    **{cls.__name__: cls for cls in (list, tuple, deque, set, frozenset, dict, OrderedDict, Counter)},
    **{cls.__name__: cls for cls in (UserList, UserDict, ChainMap, MappingProxyType)},
    "defaultdict": lambda items: defaultdict(int, items),
    "pairs": lambda items: list(items.items()),
    "set of pairs": lambda items: set(items.items()),
    "dict_keys": dict.keys,
    "dict_values": dict.values,
    "dict_items": dict.items,
    "int": len,
}
CONTENTS = [{}, {1: 2, 3: 4}, {3: 4, 1: 2}, {3: 5, 6: 7}, {1: 2}]


def picture(value):
    if isinstance(value, set | frozenset):
        return type(value), sorted(map(repr, value))
    return repr(value)  # a Map, a Log and their views look like Python's


def outcome(name, left, right):
    try:
        result = getattr(operator, name)(left, right)
    except (TypeError, KeyError, IndexError, ValueError, AttributeError) as error:
        return type(error)
    is_copy = result is not left and isinstance(result, quorate.Map | quorate.Log | MappingView)
    return picture(result), result is left, is_copy, picture(left), picture(right)


@pytest.mark.parametrize("other", [*PYTHONS, *OURS])
@pytest.mark.parametrize("ours", OURS)
def test_each_operator_in_both_orders(ours, other):
    differences = set()
    for name, first, second, order in product(OPERATORS, CONTENTS, CONTENTS, (1, -1)):
        outcomes = []
        for classes in ((dict, list), (quorate.Map, quorate.Log)):
            operand = PYTHONS[other](dict(second)) if other in PYTHONS else OURS[other](*classes, second)
            outcomes.append(outcome(name, *(OURS[ours](*classes, first), operand)[::order]))
        if (ours, other, name, order) == ("Log", "UserList", "iadd", 1):
            assert outcomes[0][0] == outcomes[1][0], "a list is replaced by the sum, and a Log is extended"
        elif (ours, name, order) == ("Log", "add", -1) and other in ("list", "pairs"):
            assert outcomes[1] is TypeError, "a Log cannot tell `operator.add` from `operator.iadd`"
        elif outcomes[0] != outcomes[1]:
            differences.add((name, order, str(outcomes)))
    assert not differences, sorted(differences)[:4]


def test_a_list_plus_a_log_is_a_new_list_and_plus_equals_extends_it():
    for _ in range(100):  # Python specialises the instructions meanwhile
        log, items = quorate.Log([2]), [1]
        same, total = items, items + log
        assert (total, items) == ([1, 2], [1])
        items += log
        assert (items is same, same) == (True, [1, 2])


@quorate.replicated
class Till:
    today: quorate.Log[int] = quorate.Log([5, 7])
    by_month: quorate.Map[str, list[int]] = quorate.Map()

    def close(self, month: str) -> None:
        sales = self.by_month.setdefault(month, [])
        sales += self.today
        self.today.clear()

    def sales(self, month: str) -> list[int]:
        return self.by_month[month]


def test_a_stored_list_is_extended_by_a_log(replica_of):
    till = replica_of(Till).open(Till, "t")
    till.close("may")
    assert till.sales("may") == [5, 7]
