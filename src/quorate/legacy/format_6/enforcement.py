"""Where the checks of a replicated class apply: to arguments, fields, keys and entries."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection
from copy import copy
from functools import cached_property, partial
from typing import Any, Final, get_args

import msgspec

from quorate.legacy.format_6.constraints import Check, Checks
from quorate.legacy.format_6.judged import Judged, repeating, running, watch_constructor
from quorate.legacy.format_6.validators import Validator
from quorate.objects.containers.base import Contents
from quorate.objects.declaration.annotated import annotation_of
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.declaration.methods import Method
from quorate.objects.json.pydantic_json import json_validator
from quorate.objects.rows import Entry
from quorate.objects.validation.inner_calls import Function, guard, guarded, list_iterator
from quorate.objects.values import codec
from quorate.objects.values.hints import ANY, classes_of
from quorate.objects.values.instances import module_of
from quorate.objects.values.scopes import Scope


class CallChecks:
    """A context manager for the time in which a call with these *arguments* runs and is stored. Pass their encoding if
    there is one: making it runs the hooks of their classes, which the fast path does not."""

    def __init__(self, enforcement: Enforcement | None, arguments: dict[str, Any] | msgspec.Raw) -> None:
        self._judged = Judged() if enforcement is not None and enforcement.checks_records else None
        if self._judged is None:
            return
        try:
            written = codec.write(arguments) if isinstance(arguments, dict) else bytes(arguments)
        except MemoryError:
            raise
        except Exception:  # noqa: BLE001 - such arguments cannot be stored, but the fast path lets the method use them
            return
        self._judged.unread_arguments.append(written)

    def __enter__(self) -> None:
        running.judged = self._judged

    def __exit__(self, *_: object) -> None:
        running.judged = None
        guarded.checks.clear()


def _note_loaded(contents: Contents, entry: Entry) -> None:
    if contents.check is not None and (judged := running.judged) is not None:
        judged.unread_values.append(partial(contents.try_to_read, copy(entry)))


class Enforcement:
    """The checks of one class in a version of state format 6. A battery checks only its arguments, as it
    must be able to hand out what it has accepted."""

    validator_class: Final = Validator

    def __init__(self, info: ClassInfo, scope: Scope, own_packages: Collection[str]) -> None:
        self._info: Final = info
        self._arriving: Final = Checks(scope, is_for_arguments=True)
        self._stored: Final = Checks(scope, is_for_arguments=False)
        self._parameters: Final[dict[object, dict[str, Check]]] = {}
        self._in_json: Final[dict[object, dict[str, Validator | None]]] = {}
        for cls in info.classes:
            watch_constructor(cls, module_of(cls).partition(".")[0] in own_packages)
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

    def during_call(self, arguments: dict[str, Any] | msgspec.Raw) -> CallChecks:
        """Return the context manager for a call with these arguments."""
        return CallChecks(self, arguments)

    def watch(self, instance: object, stored: Callable[[], Any], *, is_opened: bool) -> None:
        """Note an object that the running call uses. *stored* returns its fields as they were loaded."""
        if self._passed:
            guarded.checks[id(instance)] = partial(self.check_call, is_opened=is_opened)
        if self.fields and running.judged is not None:
            running.judged.unread_values.append(stored)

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
    def checks_records(self) -> bool:
        """Whether any record of the service has checks that apply when it is stored."""
        return self._stored.has_checked

    @cached_property
    def is_quick(self) -> bool:
        """Whether the checks of stored values usually pass without knowing what a call has made or loaded."""
        entries = (check for name in self._info.containers for check in self._checks_of_container(name))
        return all(check.is_quick for check in (*self.fields.values(), *entries) if check is not None)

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
        for name, check in self._parameters_of(method, self._stored).items():
            if name in bound and not check.passes(bound[name]):
                check.enforce(bound[name])

    def quick_test_of(self, method: Method) -> Callable[[dict[str, Any]], bool] | None:
        """Return a test of arguments that runs no code of the user's, or None if they have no checks."""
        tests = [(name, check.passes) for name, check in self.parameters_of(method).items()]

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
        """Raise an error if arguments of the right types, which were encoded as *written*, violate a check."""
        checks = self.parameters_of(method).items()
        doubtful = {name: check for name, check in checks if name in bound and not check.passes(bound[name])}
        if not doubtful:
            return
        copy, records = self._arriving.copy(written)
        with repeating():
            for name, check in doubtful.items():
                if check.constraint is not None:
                    check.constraint.enforce(copy[name])
        self._arriving.enforce_records(one._replace(missing=[]) if self._info.is_battery else one for one in records)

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
        return dataclasses.replace(contents, key_check=of_key, check=of_entry, on_load=_note_loaded)  # type: ignore[arg-type]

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
