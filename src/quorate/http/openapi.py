"""Builds the OpenAPI document from the replicas' description of their classes (`objects.inspection`)."""

from __future__ import annotations

from typing import Any, Final

import quorate
from quorate import batteries
from quorate.http.problems import KINDS, MEDIA_TYPE
from quorate.http.requests import HEADERS
from quorate.objects.classes import kinds_in
from quorate.objects.inspection import describe_methods
from quorate.objects.values.json_schema import Schema, object_schema

_TEXT: Final = {"type": "string"}
_RECEIPT: Final = {"type": ["object", "null"]}
_NAME: Final = {"name": "object-name", "in": "path", "required": True, "schema": _TEXT | {"pattern": r"^[^\x00]+$"}}
_PROBLEM: Final = object_schema(
    {
        "type": {"enum": [f"urn:quorate:{code}" for code in KINDS]},
        "title": _TEXT,
        "status": {"type": "integer"},
        "detail": _TEXT,
        "exception": _TEXT,
        "receipt": _RECEIPT,
    },
    ["type", "title", "status", "detail"],
)


def document(described: dict[str, Any], title: str, root: str, *, has_token: bool) -> dict[str, Any]:
    """Describe the user's classes, or the ready-made ones if there are none. *root* is the gateway's path."""
    version = described["version"] or quorate.__version__
    if not described["methods"]:
        described = describe_methods({kind.name: kind for kind in kinds_in(vars(batteries)).values()})
    return {
        "openapi": "3.1.0",
        "info": {"title": title, "version": version},
        "servers": [{"url": root or "/"}],
        "security": [{"token": []}] if has_token else [],
        "paths": {f"/{one['class']}/{{object-name}}/{one['name']}": _path(one) for one in described["methods"]},
        "components": {
            "schemas": _without_positions(described["components"]),
            "responses": {"Problem": {"description": "An error", "content": {MEDIA_TYPE: {"schema": _PROBLEM}}}},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    }


def _path(method: dict[str, Any]) -> dict[str, Any]:
    parameters, required = method["parameters"], method["required"]
    headers = [
        {"name": name, "in": "header", "schema": _TEXT | {"pattern": f"^({form})$"}}
        for name, (form, _) in HEADERS.items()
    ]
    body = {"required": bool(required), "content": _json(object_schema(parameters, required))}
    path: dict[str, Any] = {"post": _operation(method, "post", headers) | {"requestBody": body}}
    if method["only_reads"]:
        query = [
            {"name": name, "in": "query", "required": name in required}
            | ({"schema": schema} if schema.get("type", "array") != "array" else {"content": _json(schema)})
            for name, schema in parameters.items()
        ]
        path["get"] = _operation(method, "get", query)
        path["get"]["responses"]["200"]["content"]["text/event-stream"] = {}
    return path


def _operation(method: dict[str, Any], verb: str, parameters: list[Any]) -> dict[str, Any]:
    result = object_schema({"result": _without_positions(method["result"]), "receipt": _RECEIPT}, ["result"])
    return {
        "operationId": f"{verb}_{method['class']}_{method['name']}",
        "tags": [method["class"]],
        "description": method["description"],
        "parameters": [_NAME, *parameters],
        "responses": {
            "200": {"description": "The method has returned", "content": _json(result)},
            "default": {"$ref": "#/components/responses/Problem"},
        },
    }


def _without_positions(schema: Any) -> Any:
    """Describe each tuple by its length and the union of its items. Schemathesis cannot read a response's schema that
    has `prefixItems`."""
    if type(schema) is list:
        return list(map(_without_positions, schema))
    if type(schema) is not dict:
        return schema
    schema = {word: _without_positions(value) for word, value in schema.items()}
    if schema.get("type") == "array" and (items := schema.pop("prefixItems", None)):
        schema["items"] = {"anyOf": items}
    return schema


def _json(schema: Schema) -> dict[str, Any]:
    return {"application/json": {"schema": schema}}
