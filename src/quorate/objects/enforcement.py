"""Where the checks of a replicated class apply: to arguments, fields, keys and entries."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from functools import cached_property, partial
from typing import Any, Final, get_args

from quorate.objects.classes import Kind
from quorate.objects.containers.base import Contents
from quorate.objects.methods import Method
from quorate.objects.values.annotations import is_pydantic_class, with_default
from quorate.objects.values.constraints import Check, Checks
from quorate.objects.values.pydantic_json import json_validator
from quorate.objects.values.scopes import Scope
from quorate.objects.values.validators import Validator, use_agreed_time


def annotation_of(kind: Kind, field: str) -> Any:
    """The whole annotation of a field, with its constraints."""
    default = getattr(kind.cls, field)
    return with_default(kind.hints[field], default.default if isinstance(default, dataclasses.Field) else default)


class Enforcement:
    """The checks of one class in a version of state format 6. A ready-made class checks only its arguments, as it
    must be able to hand out what it has accepted."""

    def __init__(self, kind: Kind, scope: Scope) -> None:
        self._kind: Final = kind
        self._arriving: Final = Checks(scope, is_for_arguments=True)
        self._stored: Final = Checks(scope, is_for_arguments=False)
        self._parameters: Final[dict[object, dict[str, Check]]] = {}
        self._in_json: Final[dict[object, dict[str, Validator | None]]] = {}
        for cls in filter(is_pydantic_class, kind.classes):
            use_agreed_time(cls)

    def parameters_of(self, method: Method) -> dict[str, Check]:
        """The checks of those parameters that have any."""
        if method.function not in self._parameters:
            self._parameters[method.function] = {
                name: check
                for name, hint in method.annotations.items()
                if (
                    check := self._arriving.of(
                        hint, method.types[name], f"{method.title}({name})", method.defaults.get(name, ...)
                    )
                )
            }
        return self._parameters[method.function]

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
                name: json_validator(one, f"{method.title}({name})") for name, one in hints
            }
        return self._in_json[method.function]

    def check_arguments(self, method: Method, bound: dict[str, Any], written: bytes) -> None:
        """Raise an error if arguments of the right types, which were encoded as *written*, violate a check."""
        checks = self.parameters_of(method).items()
        doubtful = {name: check for name, check in checks if name in bound and not check.passes(bound[name])}
        if not doubtful:
            return
        copy, records = self._arriving.copy(written)
        for name, check in doubtful.items():
            if check.constraint is not None:
                check.constraint.enforce(copy[name])
        self._arriving.enforce_records(one._replace(missing=[]) if self._kind.is_built_in else one for one in records)

    @cached_property
    def fields(self) -> dict[str, Check]:
        """The checks of those fields that have any. Containers check their entries themselves."""
        kind = self._kind
        names = () if kind.is_built_in else (name for name in kind.fields if name not in kind.containers)
        found = {
            name: self._stored.of(annotation_of(kind, name), kind.types[name], self._title(name)) for name in names
        }
        return {name: check for name, check in found.items() if check is not None}

    def check_fields(self, values: dict[str, Any], before: Callable[[], dict[str, Any]] | None = None) -> None:
        """Raise an error for a violation that is neither in the fields that *before* returns, nor in a default."""
        for name, check in self.fields.items():
            if name in values and not check.passes(values[name]):
                check.enforce(values[name], before and partial(self._field_before, name, before))

    def _field_before(self, name: str, before: Callable[[], dict[str, Any]]) -> Any:
        return values[name] if name in (values := before()) else self._kind.defaults[name]()

    def with_checks(self, contents: Contents, name: str) -> Contents:
        """Add the checks of a container's keys and entries."""
        kind, title = self._kind, self._title(name)
        if kind.is_built_in or name not in kind.containers:
            return contents
        key, value = (Any, Any, *get_args(kind.hints[name]))[-2:]
        of_key = self._stored.of(key, contents.key, f"{title}.keys()")
        return dataclasses.replace(
            contents, key_check=of_key, check=self._stored.of(value, contents.value, f"{title}[...]")
        )

    def _title(self, field: str) -> str:
        return f"{self._kind.cls.__name__}.{field}"
