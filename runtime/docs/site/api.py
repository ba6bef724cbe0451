"""Turns the OpenAPI description into two pages of Markdown: the routes and their types."""

from typing import Any

Json = dict[str, Any]

ROUTES = "reference/api-routes.md"
TYPES = "reference/api-types.md"


def name_of(reference: Json) -> str:
    return str(reference["$ref"]).rsplit("/", 1)[1]


def type_of(schema: Any) -> str:
    """Describes a schema in a few words, with links to named types."""
    if not isinstance(schema, dict):
        return "any"
    if "$ref" in schema:
        name = name_of(schema)
        return f"[{name}](api-types.md#{name.lower()})"
    if "const" in schema:
        return f"`{schema['const']}`"
    if "enum" in schema:
        return ", ".join(f"`{value}`" for value in schema["enum"])
    if alternatives := schema.get("oneOf") or schema.get("anyOf"):
        return " or ".join(map(type_of, alternatives))
    kinds = schema.get("type", "any")
    return " or ".join(kind_of(kind, schema) for kind in ([kinds] if isinstance(kinds, str) else kinds))


def kind_of(kind: str, schema: Json) -> str:
    if kind == "array" and "prefixItems" in schema:
        return "list of (" + ", ".join(map(type_of, schema["prefixItems"])) + ")"
    if kind == "array":
        return f"list of {type_of(schema.get('items'))}"
    if kind == "object" and isinstance(schema.get("additionalProperties"), dict):
        return f"map of {type_of(schema['additionalProperties'])}"
    return kind


def field(name: str, schema: Any, is_required: bool, description: str) -> str:
    optional = "" if is_required else ", optional"
    text = description.replace("\n", "\n  ")
    return f"- `{name}` ({type_of(schema)}{optional}){': ' if text else ''}{text}"


def bodies(message: Json) -> str:
    content = message.get("content", {})
    return " or ".join(f"{type_of(body.get('schema'))} as `{media}`" for media, body in content.items())


def route(method: str, path: str, operation: Json) -> list[str]:
    lines = [f"## {method.upper()} {path}", "", f"{operation['summary']}. {operation.get('description', '')}", ""]
    for one in operation.get("parameters", []):
        lines.append(field(one["name"], one["schema"], one.get("required", False), one.get("description", "")))
    if "requestBody" in operation:
        lines += ["", f"Body: {bodies(operation['requestBody'])}."]
    errors = []
    for status, response in operation["responses"].items():
        if "$ref" in response:
            errors.append(status)
        else:
            lines += ["", f"Response {status}: {bodies(response) or response['description']}"]
    return [*lines, "", f"[Errors](api-types.md#errorcode): {', '.join(errors)}.", ""]


def named_type(name: str, schema: Json) -> list[str]:
    lines = [f"## {name}", "", schema.get("description", ""), ""]
    if "properties" not in schema:
        return [*lines, f"Type: {type_of(schema)}.", ""]
    for key, value in schema["properties"].items():
        description = value.get("description", "") if isinstance(value, dict) else ""
        lines.append(field(key, value, key in schema.get("required", []), description))
    return [*lines, ""]


def pages(description: Json) -> dict[str, str]:
    """The text of each page, by its path in the site."""
    routes = ["# Routes of the JSON API", "", "[The JSON API](api.md) explains tokens, previews and errors.", ""]
    for path, operations in description["paths"].items():
        for method, operation in operations.items():
            routes += route(method, path, operation)
    types = ["# Types of the JSON API", "", "These are the bodies of [the routes](api-routes.md).", ""]
    for name, schema in description["components"]["schemas"].items():
        types += named_type(name, schema)
    return {ROUTES: "\n".join(routes), TYPES: "\n".join(types)}
