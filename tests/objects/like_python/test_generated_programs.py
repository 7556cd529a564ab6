"""Plain Python is the judge: a generated program gives the same results, exceptions and state in a service.

`make like-python` runs 20,000 of them.
"""

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from objects.like_python.judge import Difference, complaints_about, judge
from objects.like_python.statements import OF_DICT, OF_LIST
from objects.like_python.values import OF_FORMS
from quorate import SortedMap
from quorate.objects.containers.base import Container
from quorate.objects.values import codec, forms
from support.samples import short_and_long

SEEDS = range(200)
OF_EVERY_CLASS = {*dir(object), "__class_getitem__"}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seeds", short_and_long(SEEDS[:100], SEEDS[100:]))
def test_programs_do_what_they_do_in_plain_python(seeds):
    counts = sum((judge(seed).counts for seed in seeds), Counter())
    assert not list(complaints_about(counts))


def test_programs_have_all_types_and_all_methods():
    real = {cls for cls in forms.FORMS if cls.__module__ != "freezegun.api"}
    assert OF_FORMS.keys() == real - {SortedMap}  # plain Python has none: sortedcontainers judges it
    assert set(dir(dict)) - OF_EVERY_CLASS <= OF_DICT.keys()
    assert set(dir(list)) - OF_EVERY_CLASS <= OF_LIST.keys()


def test_digests_depend_neither_on_the_hash_seed_nor_on_the_native_extension():
    def digest(**environment):
        command = [sys.executable, "-m", "objects.like_python.run", "--count", "20"]
        tests = Path(__file__).parents[2]
        done = subprocess.run(
            command, cwd=tests, env=os.environ | environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.splitlines()[-1]

    assert digest(PYTHONHASHSEED="1") == digest(PYTHONHASHSEED="2", QUORATE_NATIVE="0")


def read_tuples_as_lists(patch):
    patch.setitem(forms.BY_TAG, 1, forms.BY_TAG[1]._replace(make=lambda *items: list(items)))


def forget_folds(patch):
    form = forms.BY_TAG[15]
    patch.setitem(forms.BY_TAG, 15, form._replace(make=lambda *parts: form.make(*parts).replace(fold=0)))


def read_one_value_as_two(patch):
    again = codec._Reader._again
    patch.setattr(
        codec._Reader, "_again", lambda self, number: codec.read(codec.write(again(self, number)), self._scope)
    )


def lose_changes_in_place(patch):
    def value(self, place, entry=None):
        return self._live[place] if place in self._live else self._contents.read(entry or self._known(place))

    patch.setattr(Container, "_value", value)


@pytest.mark.parametrize("spoil", [read_tuples_as_lists, forget_folds, read_one_value_as_two, lose_changes_in_place])
def test_a_fault_is_noticed(spoil, monkeypatch):
    spoil(monkeypatch)
    with pytest.raises(Difference):
        list(map(judge, SEEDS))
