"""Frames enter replies and digests, so every Python has to find the recorded ones. `make test-full` runs several."""

import textwrap

import pytest

import quorate
from quorate.objects.proxy.opened import written
from quorate.objects.wire.calls import decode_answer

HEAD = """\
import contextlib, functools, quorate
def fail(*_): raise KeyError
async def fail_later(): fail()
def generate(): yield fail()
def decorate(function):
    @functools.wraps(function)
    def wrapper(*arguments): return function(*arguments)
    return wrapper
@contextlib.contextmanager
def managed(before=int, after=int): before(); yield; after()
class Manager:
    def __init__(self, before=int, after=int): self.before, self.after = before, after
    def __enter__(self): self.before()
    def __exit__(self, *_): self.after()
class Broken:
    def __iter__(self): fail()
    def __bool__(self): fail()
    def __eq__(self, other): fail()
def recurse(depth): return [recurse(depth - 1) for _ in "x"] if depth else fail()
@quorate.replicated
class Account:
    def create(self): pass
    def run(self):
"""
CASES = {
    "list comprehension": ("[\n fail()\n for _ in 'x'\n]", "run:24 fail:2"),
    "nested comprehensions": ("{\n a: {fail() for _ in a}\n for a in 'x'\n}", "run:24 fail:2"),
    "iterable of a comprehension": ("[\n 1 for _ in\n Broken()\n]", "run:24 __iter__:16 fail:2"),
    "generator expression": ("each = (fail() for _ in 'x')\nsum(each)", "run:25 fail:2"),
    "nested generator expressions": ("sum(sum([fail() for _ in 'x']) for _ in 'x')", "run:24 fail:2"),
    "iterable of a generator expression": ("sum(1 for _ in\n Broken())", "run:24 __iter__:16 fail:2"),
    "generator": ("for _ in generate():\n pass", "run:24"),
    "generator in a comprehension": ("[1 for _ in generate()]", "run:24"),
    "second step of a loop": ("for _ in map(lambda f: f(), [int, fail]):\n if self:\n  continue", "run:24 fail:2"),
    "second test of a loop": ("a = True\nwhile a:\n a = Broken()", "run:25 __bool__:17 fail:2"),
    "late iterable": ("each = (1 for _ in Broken())\nsum(each)", "run:24 __iter__:16 fail:2"),
    "generator of a library": ("import heapq\nlist(heapq.merge('a', 'b', key=fail))", "run:25 fail:2"),
    "stop in a generator": ("sum(next(iter(())) for _ in 'x')", "run:24"),
    "member of a group": (
        "try: fail()\nexcept* KeyError as group: error = group.exceptions[0]\nraise error",
        "run:26 run:24 fail:2",
    ),
    "throw": ("each = (1 for _ in 'x')\neach.throw(KeyError())", "run:25"),
    "coroutine": ("fail_later().send(None)", "run:24"),
    "multi-line call": ("str(\n 1,\n fail(\n  2,\n ),\n)", "run:24 fail:2"),
    "method chain": ("('x'\n .upper()\n .index('y')\n)", "run:24"),
    "backslash": ("a = 1 + \\\n fail()", "run:24 fail:2"),
    "f-string": ("a = f'''\n{1}\n{fail()}\n'''", "run:24 fail:2"),
    "decorated function": ("@decorate\ndef inner():\n fail()\ninner()", "run:27 wrapper:7 inner:26 fail:2"),
    "failing decorator": ("@decorate\n@fail\n@decorate\ndef inner(): pass", "run:25 fail:2"),
    "failing class decorator": ("@fail\n@decorate\nclass Inner: pass", "run:24 fail:2"),
    "default argument": ("@decorate\ndef inner(\n a=fail(),\n): pass", "run:25 fail:2"),
    "class body": ("@decorate\nclass Inner:\n a = fail()", "run:25 Inner:26 fail:2"),
    "cached function": ("functools.cache(fail)()", "run:24 fail:2"),
    "with body": ("with Manager():\n fail()", "run:25 fail:2"),
    "with enter": ("with (\n Manager(),\n Manager(fail),\n):\n pass", "run:24 __enter__:13 fail:2"),
    "with exit": ("with (\n Manager(after=fail),\n Manager(),\n):\n pass", "run:24 __exit__:14 fail:2"),
    "with exit after return": ("with Manager(after=fail):\n return 1", "run:24 __exit__:14 fail:2"),
    "with exit after break": ("for _ in 'x':\n with Manager(after=fail):\n  break", "run:25 __exit__:14 fail:2"),
    "with exit after error": ("with Manager(after=fail):\n 1 / 0", "run:24 __exit__:14 fail:2"),
    "contextmanager body": ("with managed():\n fail()", "run:25 fail:2"),
    "contextmanager enter": ("with managed(fail):\n pass", "run:24"),
    "contextmanager exit": ("with managed(after=fail):\n pass", "run:24"),
    "contextmanager as decorator": ("managed()(fail)()", "run:24 fail:2"),
    "exit stack": ("with contextlib.ExitStack() as stack:\n stack.callback(fail)", "run:24 fail:2"),
    "exit stack body": (
        "with contextlib.ExitStack() as stack:\n stack.enter_context(managed())\n fail()",
        "run:26 fail:2",
    ),
    "cause": ("try: fail()\nexcept KeyError as error:\n raise ValueError from error", "run:26"),
    "context": ("try: 1 / 0\nexcept ArithmeticError:\n fail()", "run:26 fail:2"),
    "bare raise": ("try: fail()\nexcept KeyError:\n raise", "run:24 fail:2"),
    "raise again": ("try: fail()\nexcept KeyError as error:\n raise error", "run:26 run:24 fail:2"),
    "raise in a comprehension": (
        "def again(error): raise error\ntry: [fail() for _ in 'x']\nexcept KeyError as e:\n [again(e) for _ in 'x']",
        "run:27 again:24 run:25 fail:2",
    ),
    "finally": ("try: fail()\nfinally:\n int()", "run:24 fail:2"),
    "except star": ("try: fail()\nexcept* ValueError:\n pass", "run:24 fail:2"),
    "raise in except star": ("try: fail()\nexcept* KeyError:\n raise", ""),
    "group": ("try: raise ExceptionGroup('', [KeyError(), OSError()])\nexcept* KeyError:\n pass", ""),
    "suppress": ("with contextlib.suppress(OSError):\n raise ExceptionGroup('', [KeyError()])", ""),
    "match": ("match Broken():\n case None: pass\n case 1: pass", "run:26 __eq__:18 fail:2"),
    "assert": ("assert (\n not self\n), 'no'", "run:24"),
    "recursion": ("recurse(2)", "run:24 recurse:19 recurse:19 recurse:19 fail:2"),
    "deep recursion": ("recurse(100)", "recurse:19 " * 19 + "fail:2"),
    "endless recursion": ("recurse(-1)", ""),
    "caught recursion": ("try: recurse(-1)\nexcept RecursionError:\n fail()", "run:26 fail:2"),
}
"""The body of `run`, which starts at line 24, and its frames."""


@pytest.mark.parametrize(("body", "recorded"), CASES.values(), ids=CASES)
def test_frames_are_the_recorded_ones(bank_of, body, recorded):
    bank = bank_of(textwrap.indent(body, "    "), HEAD)
    for _ in range(2):  # the native extension calls only objects that exist
        frames = decode_answer(bank.ask(*written((quorate.call(bank["a"].run),)))).frames
        assert " ".join(f"{function}:{line}" for _, line, function in frames) == recorded
        bank["a"].create()
