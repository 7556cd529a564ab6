"""Builds the OpenAPI document from the replicas' description of their classes (`objects.engine.inspection`)."""

from __future__ import annotations

from typing import Any, Final

import quorate
from quorate import batteries
from quorate.http.problems import KINDS, MEDIA_TYPE
from quorate.http.requests import EVENTS, HEADERS
from quorate.objects.declaration.classes import class_infos_in
from quorate.objects.engine.inspection import describe_methods
from quorate.objects.json import integers
from quorate.objects.json.json_schema import Schema, Schemas, add_component, object_schema

_TEXT: Final = {"type": "string"}
_RECEIPT: Final = {"type": ["object", "null"]}
_NAME: Final = {"name": "object-name", "in": "path", "required": True, "schema": _TEXT | {"pattern": r"^[^\x00]+$"}}
_ERROR: Final = object_schema(
    {"place": _TEXT, "message": _TEXT, "type": _TEXT, "context": {"type": "object"}}, ["place", "message"], is_open=True
)
_PROBLEM: Final = object_schema(
    {
        "type": _TEXT | {"enum": [f"urn:quorate:{code}" for code in KINDS]},
        "title": _TEXT,
        "status": {"type": "integer"},
        "detail": _TEXT,
        "exception": _TEXT,
        "attributes": {"type": "object"},
        "errors": {"type": "array", "items": _ERROR},
        "receipt": _RECEIPT,
    },
    ["type", "title", "status", "detail"],
    is_open=True,
)
_DESCRIPTION: Final = (
    f"Values that JSON or these types cannot hold are never changed to fit. {integers.RULE} "
    "A time without a zone has no offset. An infinite float is a string, and so is NaN."
)
_RETURNED: Final = "The method has returned"


def document(described: dict[str, Any], title: str, root: str, *, has_token: bool) -> dict[str, Any]:
    """Describe the user's classes, or the batteries if there are none. *root* is the gateway's path."""
    version = described["version"] or quorate.__version__
    if not described["methods"]:
        infos = {info.name: info for info in class_infos_in(vars(batteries)).values()}
        described = describe_methods(infos, Schemas(hides_excluded=False))
    schemas = dict(described["components"])
    problem = {MEDIA_TYPE: {"schema": add_component(schemas, "Problem", lambda _: _PROBLEM)}}
    paths = {f"/{one['class']}/{{object-name}}/{one['name']}": _path(one, schemas) for one in described["methods"]}
    return {
        "openapi": "3.1.0",
        "info": {"title": title, "version": version, "description": _DESCRIPTION},
        "servers": [{"url": root or "/"}],
        "security": [{"token": []}] if has_token else [],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": {"Problem": {"description": "An error", "content": problem}},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    }


def _path(method: dict[str, Any], schemas: dict[str, Schema]) -> dict[str, Any]:
    parameters, required = method["parameters"], method["required"]
    title = method["class"] + method["name"].title().replace("_", "")
    members = {"result": method["result"], "receipt": _RECEIPT}
    result = add_component(schemas, f"{title}Response", lambda _: object_schema(members, ["result"], is_open=True))
    headers = [
        {"name": name, "in": "header", "schema": _TEXT | {"pattern": f"^({form})$"}}
        for name, (form, _) in HEADERS.items()
    ]
    path = {"post": _operation(method, "post", headers, {"description": _RETURNED, "content": _json(result)})}
    if parameters:
        arguments = add_component(schemas, f"{title}Request", lambda _: object_schema(parameters, required))
        path["post"]["requestBody"] = {"required": bool(required), "content": _json(arguments)}
    if method["only_reads"]:
        query = [{"name": name, "in": "query", **one} for name, one in method["query"].items()]
        response = {
            "description": f"{_RETURNED}. With `Accept: {EVENTS}`, this is the data of an event after each change",
            "content": _json(result) | {EVENTS: {"schema": result}},
        }
        path["get"] = _operation(method, "get", query, response)
    return path


def _operation(method: dict[str, Any], verb: str, parameters: list[Any], response: Any) -> dict[str, Any]:
    return {
        "operationId": f"{verb}_{method['class']}_{method['name']}",
        "tags": [method["class"]],
        "description": method["description"],
        "parameters": [_NAME, *parameters],
        "responses": {"200": response, "default": {"$ref": "#/components/responses/Problem"}},
    }


def _json(schema: Schema) -> dict[str, Any]:
    return {"application/json": {"schema": schema}}
