"""Where the checks of a replicated class apply: to arguments, fields, keys and entries."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager, nullcontext
from functools import cached_property, partial
from typing import Any, Final, get_args

import msgspec

from quorate.objects.containers.base import Contents
from quorate.objects.declaration.annotated import annotation_of
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.declaration.methods import Method
from quorate.objects.json.pydantic_json import json_validator
from quorate.objects.validation.constraints import Check, Checks
from quorate.objects.validation.inner_calls import Function, guard, guarded, list_iterator
from quorate.objects.validation.validators import Validator
from quorate.objects.values import codec
from quorate.objects.values.floats import refuse_floats
from quorate.objects.values.hints import ANY, TypeMismatch, classes_of
from quorate.objects.values.scopes import Scope

_split: Final = msgspec.msgpack.Decoder(dict[str, msgspec.Raw]).decode


def unchanged_fields(header: bytes, old: bytes, new: bytes) -> set[str]:
    """The fields with the same encoding in two rows of the version with *header*. One that refers to another field's
    value may have changed with that."""
    if not (old.startswith(header) and new.startswith(header)):
        return set()
    before, after = (_split(row[len(header) :]) for row in (old, new))
    return {name for name, raw in after.items() if raw == before.get(name) and not codec.may_refer(bytes(raw))}


def _check_all(method: Method, bound: dict[str, Any], checks: dict[str, Check]) -> None:
    for name in (name for name in method.types if name in bound):
        if (declared := method.bounded_types[name]) is not method.types[name] and bound[name] is not None:
            try:
                declared.check(bound[name])
            except TypeMismatch as mismatch:
                raise TypeError(f"{method.title}: {mismatch.at(name)}") from None
        refuse_floats(declared, bound[name], f"{method.title}({name})")
        if name in checks and not checks[name].passes(bound[name]):
            checks[name].enforce(bound[name])


class Enforcement:
    """The checks of one class. A battery checks only its arguments, as it must be able to hand out what it has
    accepted."""

    validator_class: Final = Validator

    def __init__(self, info: ClassInfo, scope: Scope) -> None:
        self._info: Final = info
        self._arriving: Final = Checks(scope, is_for_arguments=True)
        self._stored: Final = Checks(scope, is_for_arguments=False)
        self._parameters: Final[dict[object, dict[str, Check]]] = {}
        self._in_json: Final[dict[object, dict[str, Validator | None]]] = {}
        methods = () if info.is_battery else info.methods.values()
        self._passed: Final = {one.function: (one, checks) for one in methods if (checks := self._checks_within(one))}
        for name in (name for name, method in info.methods.items() if method.function in self._passed):
            guard(info.cls, name)

    def _checks_within(self, method: Method) -> dict[str, Check]:
        """The checks of arguments that another method passes. A parameter without an annotation may get anything."""
        found = self._parameters_of(method, self._stored)
        return {
            name: check
            for name, check in found.items()
            if check.constraint or any(map(self._stored.has_checks, classes_of([method.types[name]])))
        }

    @property
    def checks_calls(self) -> bool:
        """Whether `check_call` has anything to do."""
        return bool(self._passed)

    def during_call(self, arguments: dict[str, Any] | msgspec.Raw) -> AbstractContextManager[None]:
        """Return the context manager for a call with these arguments. Only state format 6 needs one."""
        return nullcontext()

    def watch(self, instance: object, stored: Callable[[], Any], *, is_opened: bool) -> None:
        """Note an object that the running call uses. Only state format 6 needs its *stored* fields."""
        if self._passed:
            guarded.checks[id(instance)] = partial(self.check_call, is_opened=is_opened)

    def run_alone(self, function: Function, instance: object, *arguments: Any) -> Any:
        """Run a method that uses no other object, as on the fast path."""
        guarded.checks[id(instance)] = self.check_call
        try:
            return function(instance, *arguments)
        finally:
            guarded.checks.clear()

    def check_call(
        self, function: Function, arguments: list[Any], named: dict[str, Any], *, is_opened: bool = False
    ) -> None:
        """Raise an error if a method passes an argument that violates a check. Records are checked only for an object
        that *is_opened*: within an object, methods may pass each other one that is not finished. An iterator is
        replaced, as checking uses it up."""
        if function not in self._passed:
            return
        method, checks = self._passed[function]
        given = dict(zip(method.types, arguments, strict=False))
        for values in (given, named):
            for name, value in values.items():
                if (check := checks.get(name)) is not None and (is_opened or check.constraint):
                    if (listed := list_iterator(value, method.title)) is not value:
                        values[name] = iter(listed)
                    if not check.passes(listed):
                        check.enforce_passed(listed, with_records=is_opened)
        arguments[: len(given)] = given.values()

    @property
    def is_quick(self) -> bool:
        """Whether the fast path may be used. It checks all fields, and not only those that a call has changed."""
        return all(check.is_quick for check in self.fields.values())

    def parameters_of(self, method: Method) -> dict[str, Check]:
        """The checks of those parameters that have any."""
        return self._parameters_of(method, self._arriving)

    def _parameters_of(self, method: Method, checks: Checks) -> dict[str, Check]:
        if (key := (method.function, checks)) not in self._parameters:
            found = {
                name: checks.of(hint, method.types[name], f"{method.title}({name})", method.defaults.get(name, ...))
                for name, hint in method.annotations.items()
            }
            self._parameters[key] = {name: check for name, check in found.items() if check is not None}
        return self._parameters[key]

    def check_timer(self, method: Method, bound: dict[str, Any]) -> None:
        """Raise an error if the arguments of a timer violate a check. Their records count as stored ones."""
        _check_all(method, bound, self._parameters_of(method, self._stored))

    def quick_test_of(self, method: Method) -> Callable[[dict[str, Any]], bool] | None:
        """Return a test of arguments that runs no code of the user's, or None if they have no checks."""
        tests = [(name, check.passes) for name, check in self.parameters_of(method).items()]

        if method.bounded_types is not method.types:
            return lambda _: False

        def passes(bound: dict[str, Any]) -> bool:
            for name, test in tests:  # noqa: SIM110 - a generator costs more than the tests
                if name in bound and not test(bound[name]):
                    return False
            return True

        return passes if tests else None

    def json_validators_of(self, method: Method) -> dict[str, Validator | None]:
        """The validator of each parameter's JSON."""
        if method.function not in self._in_json:
            hints = method.annotations.items()
            self._in_json[method.function] = {
                name: json_validator(Validator, one, f"{method.title}({name})") for name, one in hints
            }
        return self._in_json[method.function]

    def check_arguments(self, method: Method, bound: dict[str, Any], written: bytes) -> None:
        """Raise an error if arguments of the right types violate a check. Only format 6 needs them as *written*."""
        _check_all(method, bound, self.parameters_of(method))

    @cached_property
    def fields(self) -> dict[str, Check]:
        """The checks of those fields that have any. Containers check their entries themselves."""
        info = self._info
        names = () if info.is_battery else (name for name in info.fields if name not in info.containers)
        found = {
            name: self._stored.of(annotation_of(info, name), info.types[name], self._title(name)) for name in names
        }
        return {name: check for name, check in found.items() if check is not None}

    def check_fields(
        self,
        values: dict[str, Any],
        before: Callable[[], dict[str, Any]] | None = None,
        unchanged: Collection[str] = (),
    ) -> None:
        """Raise an error for a violation that is neither in the fields that *before* returns, nor in a default."""
        for name, check in self.fields.items():
            if name in values and name not in unchanged and not check.passes(values[name]):
                check.enforce(values[name], before and partial(self._field_before, name, before))

    def _field_before(self, name: str, before: Callable[[], dict[str, Any]]) -> Any:
        return values[name] if name in (values := before()) else self._info.defaults[name]()

    def with_checks(self, contents: Contents, name: str) -> Contents:
        """Add the checks of a container's keys and entries."""
        of_key, of_entry = self._checks_of_container(name)
        return dataclasses.replace(contents, key_check=of_key, check=of_entry, refuses_floats=not self._info.is_battery)

    def _checks_of_container(self, name: str) -> tuple[Check | None, Check | None]:
        info, title = self._info, self._title(name)
        if info.is_battery or name not in info.containers:
            return None, None
        hints, types = (Any, Any, *get_args(info.hints[name]))[-2:], (ANY, ANY, *info.types[name].parts)[-2:]
        return self._stored.of(hints[0], types[0], f"{title}.keys()"), self._stored.of(
            hints[1], types[1], f"{title}[...]"
        )

    def _title(self, field: str) -> str:
        return f"{self._info.cls.__name__}.{field}"
