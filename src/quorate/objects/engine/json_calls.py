"""Calls with JSON arguments and results, for `quorate objects call` and the HTTP gateway.

A client calls `deposit.json` instead of `deposit`. Replicas convert, because only they have the annotations in force.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

import msgspec

from quorate import features
from quorate.contract.nesting import call_nested
from quorate.objects.call_context import has_feature
from quorate.objects.declaration.enforcement import Enforcement
from quorate.objects.declaration.methods import Method
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.words import WORDS, bound_words
from quorate.objects.json.from_json import PLACE, from_json
from quorate.objects.json.pydantic_json import validate_json
from quorate.objects.json.query import query_value, when_omitted
from quorate.objects.json.results import ResultWriter
from quorate.objects.json.serializers import has_bare_serializer, serialize
from quorate.objects.rows import encode
from quorate.objects.validation.validators import Validator
from quorate.objects.values import codec
from quorate.objects.values.display import as_json_value, as_text
from quorate.objects.values.forms import TEXT
from quorate.objects.values.hints import TypeMismatch, type_of
from quorate.objects.values.large_results import filler_for, is_long
from quorate.objects.values.scopes import CollectingScope, Scope
from quorate.objects.values.texts import MASK
from quorate.objects.values.validation_errors import is_validation_error, list_errors
from quorate.objects.wire.calls import WITH_TYPES, Call, RaisedWithFrames, encode_plain
from quorate.objects.wire.exceptions import HIDES_EXCLUDED, ORIGIN

READ_ONLY: Final = "*reads"
"""Pseudo-argument with which a method that may write is refused."""
NO_CLASSES: Final = Scope()
_QUERY: Final = type_of(list[tuple[str, str, Any] | tuple[str, list[str], list[Any]]])
"""The `WORDS` of a GET. A repeated parameter has lists, which state format 5 refuses."""
_MASKED_SECRETS: Final = [
    encode([codec.TAGS[TEXT.tag], *one]) for one in (("SecretStr", MASK), ("SecretBytes", MASK.encode()))
]
"""The encodings of the secrets that the JSON of a result makes if it is sent back."""
_PLAIN: Final = (int, str, bool, type(None))
_OF_VALIDATORS: Final = (AttributeError, LookupError, TypeError, ValueError)
"""What a validator raises if it gets text where it expects an object or a number."""


class _Encoded(bytes):
    """A result that is encoded already."""


class JsonMethod(Method):
    """A method that takes and returns JSON. Its exceptions carry their `ORIGIN`: arguments, method or read-only."""

    def __init__(self, method: Method, registry: ClassRegistry) -> None:
        vars(self).update(vars(method))
        self._hides_excluded, self._without_lost_fields = registry.hides_excluded, registry.without_lost_fields
        self._registry, hint = registry, self.hints.get("return", Any)
        is_serialized = registry.has_plain_records and has_bare_serializer(hint)
        self._serializer = Validator(hint, self.title) if is_serialized else None
        if registry.has_plain_records:
            vars(self)["types"] = self.bounded_types

    def read_json(
        self, written: msgspec.Raw, scope: Scope, enforcement: Enforcement | None, *, is_strict: bool
    ) -> dict[str, Any]:
        """Decode, convert and check the arguments."""
        origin = "arguments"
        try:
            given = codec.read_arguments(written, NO_CLASSES, is_strict=False)[0]
            if type(given) is not dict:
                raise TypeError(f"{self.title}: its arguments have no names")
            if (is_get := given.pop(READ_ONLY, False)) and not self.only_reads:
                origin = "read-only"
                raise TypeError(f"{self.title} is not marked with `@quorate.reads`")
            if is_get and WORDS in given and has_feature(features.PLAIN_JSON):
                given = self._from_query(given[WORDS])
            convert = partial(self._from_json, enforcement)
            if WORDS in given:
                given = bound_words(self, given[WORDS])
                bound = given | {one: self._from_word(convert, one, *given[one]) for one in self.types if one in given}
            else:
                bound = given | {name: convert(name, given[name]) for name in self.types if name in given}
            self.check(bound)
            if codec.ATOMS.issuperset(map(type, bound.values())):
                return bound
            # The codec applies its limits, as to the arguments of a Python client.
            encoded = codec.write_arguments(bound, scope)
            if self._registry.has_plain_records and any(mask in encoded for mask in _MASKED_SECRETS):
                name = next(name for name in bound if any(mask in codec.write(bound[name]) for mask in _MASKED_SECRETS))
                raise TypeMismatch("These stars only stand for a secret: send the secret itself", name)
            return dict(codec.read_arguments(encoded, scope, is_strict=is_strict, validates=enforcement is None)[0])
        except Exception as error:  # noqa: BLE001 - it is raised again
            refusal = TypeError(f"{self.title}: {error.at('')}") if isinstance(error, TypeMismatch) else error
            if isinstance(error, TypeMismatch) and has_feature(features.PLAIN_JSON):
                vars(refusal)[PLACE] = error.args[1], error.args[0]
            self._mark(refusal, origin)
            raise refusal from None

    def _mark(self, error: Exception, origin: str) -> None:
        vars(error)[ORIGIN] = origin
        if self._hides_excluded:
            vars(error)[HIDES_EXCLUDED] = True

    def _from_query(self, words: Any) -> dict[str, Any]:
        """Return the JSON value of each parameter of a GET."""
        if not _QUERY.fits(words):
            raise TypeError(f"{self.title}: its arguments cannot be read")
        required = {name: declared for name, declared in self.types.items() if name not in self.defaults}
        given = {name: value for name, declared in required.items() for value in when_omitted(declared)}
        for name, text, value in words:
            if name not in self.types:
                raise TypeError(f"{self.title}: Unexpected keyword argument {name!r}")
            texts, values = ([text], [value]) if type(text) is str else (text, value)
            given[name] = query_value(self.types[name], name, texts, values)
        return given

    def _from_json(self, enforcement: Enforcement | None, name: str, value: Any) -> Any:
        declared, validator = self.types[name], enforcement.json_validators_of(self)[name] if enforcement else None
        is_plain = validator is None and type(value) is declared.hint in codec.ATOMS
        if is_plain or (value is None and self.defaults.get(name, ...) is None):
            return value
        if enforcement is None:
            return from_json(declared, value, name)
        return validate_json(enforcement.validator_class, validator, declared, value, name)

    def _from_word(self, convert: Callable[[str, Any], Any], name: str, text: str, value: Any) -> Any:
        """Convert a word's JSON value, or else its text if an annotation asks for that."""
        refusals = _OF_VALIDATORS if has_feature(features.WORD_ERRORS) else ()
        try:
            return convert(name, value)
        except TypeMismatch:
            if self.types[name].hint is not Any:
                with suppress(TypeMismatch, *refusals):
                    return convert(name, text)
            raise
        except ValueError:  # pydantic takes no number for text
            if type(value) in (dict, list) or not has_feature(features.DECLARED_CHECKS):
                raise
            with suppress(TypeMismatch, ValueError, *refusals):
                return convert(name, text)
            raise

    def run(self, target: Any, bound: dict[str, Any]) -> Any:
        """Call the method, and convert its result."""
        try:
            result = super().run(target, bound)
        except Exception as error:
            self._mark(error, "method")
            raise
        is_json = type(result) is self.returns.hint in _PLAIN and (type(result) is not int or result.bit_length() < 64)
        return result if is_json and self._serializer is None else call_nested(self._to_json, result)

    def write_result(self, result: Any, write: Callable[[Any], bytes] = codec.write) -> bytes:
        """Encode what `run` has returned."""
        return bytes(result) if type(result) is _Encoded else super().write_result(result, write)

    def _write(self, value: Any, scope: Scope | None) -> bytes:
        return self.write_result(value, self._without_lost_fields(partial(codec.write, scope=scope)))

    def _to_json(self, result: Any) -> Any:
        if not self._registry.has_plain_records:
            return self._to_json_in_format_6(result)
        if is_long(result) and (filler := filler_for(result, codec.write)):
            return filler
        if self._serializer is not None:
            written = self._write(result, scope := CollectingScope())
            copy = codec.read(written, Scope(scope.classes.values()))
            return serialize(self._serializer, copy, self._serializer.hint)
        shown = (writer := ResultWriter(self._registry.savable, self._write)).convert(result, self.returns)
        if not writer.has_copied:  # then it is shallow enough for every client
            with suppress(OverflowError, UnicodeEncodeError):  # only the codec writes a huge integer or a surrogate
                return _Encoded(encode(shown))
        return shown

    def _to_json_in_format_6(self, result: Any) -> Any:
        scope = CollectingScope() if self._hides_excluded else None
        if type(result) not in codec.ATOMS:
            result = codec.read(self._write(result, scope), NO_CLASSES)
        return as_json_value(result, self.returns, may_abridge=False, classes=None if scope is None else scope.classes)


def encode_call(kind: str, name: str, method: str, arguments: dict[str, Any]) -> bytes:
    """Encode an operation without the class. Raises TypeError or UnicodeError."""
    written = codec.write_arguments(arguments, NO_CLASSES)
    return encode_plain([WITH_TYPES, Call(kind, name, method, msgspec.Raw(written))])


def describe_error(answer: RaisedWithFrames) -> dict[str, Any]:
    """Return an exception as JSON. Its `origin` is None if the service raised it."""
    kind, module, attributes, (_, arguments), _ = codec.read(answer.error, NO_CLASSES)
    public = {name: as_json_value(value) for name, value in attributes.items() if not name.startswith("_")}
    message = ", ".join(one if type(one) is str else as_text(one) for one in arguments)
    place, cause = attributes.get(PLACE, ("", None))
    errors = [{"place": place, "message": cause or message}] if place else []
    if is_validation_error(kind, module) and type(arguments[-1]) is list:
        errors = list_errors(place or arguments[0], arguments[1])
        message = "; ".join(f"{one['message']} - at `{one['place']}`" for one in errors)
    return {
        "type": kind,
        "message": message or ", ".join(f"{name}={as_text(value)}" for name, value in public.items()),
        "attributes": public,
        "errors": errors,
        "notes": list(map(str, attributes.get("__notes__", ()))),
        "traceback": [{"module": module, "line": line, "function": name} for module, line, name in answer.frames],
        "origin": attributes.get(ORIGIN),
    }
