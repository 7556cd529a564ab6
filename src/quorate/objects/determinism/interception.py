"""Intercepts calls of built-in functions and bound methods, by changing the objects themselves.

Replacing `time.time` in its module would miss `from time import time` and `default_factory=datetime.now`. Results would
then depend on the order of imports, which differs between replicas. time-machine also edits the function objects, but
for all threads, and for neither monotonic clocks nor random numbers.
"""

from __future__ import annotations

import ctypes
import gc
import sys
import sysconfig
from collections.abc import Callable
from functools import cache
from types import BuiltinFunctionType, MethodType
from typing import Any, Final

from quorate.errors import NotReady

Function = Callable[..., Any]

_HEADER_BYTES: Final = object.__basicsize__
_POINTER_BYTES: Final = ctypes.sizeof(ctypes.c_void_p)
_METH_VARARGS_KEYWORDS: Final = 3
_TP_REPR_AT: Final = _HEADER_BYTES + 9 * _POINTER_BYTES
_PY_TP_REPR: Final = 66
_get_slot: Final = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.py_object, ctypes.c_int)(
    ("PyType_GetSlot", ctypes.pythonapi)
)
_new_builtin: Final = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_void_p, ctypes.py_object, ctypes.py_object)(
    ("PyCFunction_NewEx", ctypes.pythonapi)
)


class _PyMethodDef(ctypes.Structure):
    _fields_ = (("name", ctypes.c_char_p), ("call", ctypes.c_void_p), ("flags", ctypes.c_int), ("doc", ctypes.c_char_p))


def check_interpreter() -> None:
    """Raise NotReady unless the patches are safe in this interpreter. That is never a call's result."""
    if (problem := _why_unsafe()) is not None:
        raise NotReady(
            f"clocks and `random` cannot give agreed values in methods, as {problem}. Use a standard build of CPython "
            "3.11 to 3.15, or write `@quorate.local_values` above all classes and call `quorate.now()` and "
            "`quorate.random()`"
        )


@cache
def _why_unsafe() -> str | None:
    if sys.implementation.name != "cpython":
        return f"this is {sys.implementation.name}"
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        return "this build of Python has no GIL"
    return None if _has_known_layout() else f"the functions of Python {sys.version.split()[0]} have an unknown layout"


def _has_known_layout() -> bool:
    """Whether both kinds of function consist of exactly the pointers that `FunctionPatch` exchanges, and classes have
    their slot where `replace_repr` expects it."""
    if any(_repr_slot(cls).value != _get_slot(cls, _PY_TP_REPR) for cls in (object, MethodType)):
        return False
    builtin: Any = bytearray().append
    method = MethodType(check_interpreter, builtin)
    offsets = [at for one in (builtin, method) for at in (type(one).__basicsize__, type(one).__weakrefoffset__)]
    if offsets != [_HEADER_BYTES + pointers * _POINTER_BYTES for pointers in (5, 3, 4, 2)]:
        return False
    of_builtin, of_method = ((ctypes.c_void_p * 2).from_address(id(one) + _HEADER_BYTES) for one in (builtin, method))
    if [of_builtin[1], *of_method] != [id(builtin.__self__), id(method.__func__), id(method.__self__)]:
        return False
    return bool(_PyMethodDef.from_address(of_builtin[0] or 0).name == b"append")


class FunctionPatch:
    """Makes a built-in function or a bound method behave as `wrap(original)`."""

    def __init__(self, target: BuiltinFunctionType | MethodType, wrap: Callable[[Function], Function]) -> None:
        if isinstance(target, MethodType):
            self.original: Function = MethodType(target.__func__, target.__self__)
            wrapper = wrap(self.original)
            spare = MethodType(lambda _, /, *arguments, **named: wrapper(*arguments, **named), target.__self__)  # noqa: PLW0108 - drops self
        else:
            its_definition = ctypes.c_void_p.from_address(id(target) + _HEADER_BYTES)
            self.original = _new_builtin(its_definition, target.__self__, target.__module__)
            wrapper = wrap(self.original)
            # CPython calls `call(self, args, kwargs)`, so PyObject_Call passes the arguments on to `self`.
            call = ctypes.cast(ctypes.pythonapi.PyObject_Call, ctypes.c_void_p)
            definition = _PyMethodDef(target.__name__.encode(), call, _METH_VARARGS_KEYWORDS)
            ctypes.pythonapi.Py_IncRef(ctypes.py_object(definition))  # the target outlives this module at exit
            spare = _new_builtin(ctypes.addressof(definition), wrapper, target.__module__)
        self._objects: Final = target, spare
        body = ctypes.c_char * (type(spare).__basicsize__ - _HEADER_BYTES)
        self._bodies: Final = [body.from_address(id(one) + _HEADER_BYTES) for one in self._objects]
        self._weakrefs_at: Final = type(spare).__weakrefoffset__ - _HEADER_BYTES

    def toggle(self) -> None:
        """Apply the patch, or remove it. The target and a spare object exchange all fields but their lists of weak
        references, so no reference count changes."""
        target, spare = self._bodies
        first, second, start, end = target.raw, spare.raw, self._weakrefs_at, self._weakrefs_at + _POINTER_BYTES
        target.raw, spare.raw = (  # no thread switch or garbage collection comes between the two stores
            second[:start] + first[start:end] + second[end:],
            first[:start] + second[start:end] + first[end:],
        )


class AttributePatch:
    """Replaces an attribute of a class, even of a built-in one."""

    def __init__(self, cls: type, name: str, value: object) -> None:
        self._class, self._name, self._spare = ctypes.py_object(cls), name, value
        (self._attributes,) = gc.get_referents(vars(cls))

    def toggle(self) -> None:
        """Apply the patch, or remove it."""
        self._attributes[self._name], self._spare = self._spare, self._attributes[self._name]
        ctypes.pythonapi.PyType_Modified(self._class)


def _repr_slot(cls: type) -> ctypes.c_void_p:
    return ctypes.c_void_p.from_address(id(cls) + _TP_REPR_AT)


def replace_repr(cls: type, method: Function) -> None:
    """Replace the `repr` of a built-in class, and of those that inherit it, for good. CPython calls a class's slot, so
    they get the slot of classes written in Python, which looks up `__repr__`."""
    check_interpreter()
    written_in_python = type("Shown", (), {"__repr__": method})
    original, by_lookup, waiting = _repr_slot(cls).value, _repr_slot(written_in_python).value, [cls]
    AttributePatch(cls, "__repr__", method).toggle()
    while waiting and original != by_lookup:
        if (slot := _repr_slot(one := waiting.pop())).value == original:
            slot.value = by_lookup
            waiting += type.__subclasses__(one)


def bound_builtins(*classes: type) -> list[BuiltinFunctionType]:
    """Find the built-in class methods of *classes* that the process has kept. Each `datetime.now` is a new object."""
    was_frozen = gc.get_freeze_count() > 0
    gc.unfreeze()
    found = [one for one in gc.get_referrers(*classes) if type(one) is BuiltinFunctionType]
    if was_frozen:
        gc.freeze()
    return found
