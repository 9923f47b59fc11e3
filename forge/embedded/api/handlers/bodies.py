"""Decode request bodies and check their kind and field types.

Unknown and duplicate fields follow `fieldValidation`: Strict rejects them, Warn returns warnings and Ignore
drops them.
"""

from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from forge.embedded.api import status
from forge.embedded.api.encoding import gojson, gostruct, goyaml, negotiate
from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.api.openapi import data
from forge.embedded.api.operations import documents
from forge.embedded.api.resources import Resource
from forge.embedded.api.schema.model import Cause
from praxis_frozen import Frozen

MAX_BYTES = 3 * 1024 * 1024
_TYPE_FIELDS = ("apiVersion", "kind")
_TYPE_META = (
    'struct { APIVersion string "json:\\"apiVersion,omitempty\\""; Kind string "json:\\"kind,omitempty\\"" }'
)
_SCHEME = "pkg/api/legacyscheme/scheme.go:30"


@dataclass(slots=True)
class DecodedBody:
    """A decoded body. `strict_errors` describes its unknown and duplicate fields, in order."""

    document: Json
    strict_errors: list[str] = field(default_factory=list)


class ExpectedKind(Frozen):
    """The group, version and kind that a request body must have."""

    group: str
    version: str
    kind: str
    custom: bool = False

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version


def expected_kind(resource: Resource, subresource: str = "") -> ExpectedKind:
    sub = resource.subresource(subresource) if subresource else None
    if sub is not None and sub.group:
        return ExpectedKind(sub.group, sub.version, sub.kind)
    return ExpectedKind(resource.group, resource.version, resource.kind, resource.custom is not None)


def raw_value(body: bytes, media: str, expected: ExpectedKind) -> tuple[Any, list[str]]:
    """Parse a JSON, YAML or protobuf request body without checking it against its kind.

    Returns the value and the error messages for its duplicate keys. Raises 400 if it cannot be parsed.
    """
    if media == negotiate.PROTOBUF:
        return _from_protobuf(body, expected), []
    if media == negotiate.YAML:
        return _from_yaml(body, expected)
    try:
        value = gojson.parse(body.decode("utf-8", "replace"))
    except gojson.JsonSyntaxError as error:
        message = f"couldn't get version/kind; json parse error: {error}"
        raise _unrecognized_error(expected, message, body) from None
    return value, [f"duplicate field {status.quote(p)}" for p in gojson.duplicate_paths(value)]


def _from_yaml(body: bytes, expected: ExpectedKind) -> tuple[Any, list[str]]:
    """Decode a YAML body.

    Most clients send JSON under this media type, and the JSON parser is ten times faster, so try it first.
    Errors always come from the YAML parser.
    """
    text = body.decode("utf-8", "replace")
    if text.lstrip().startswith("{"):
        with suppress(gojson.JsonSyntaxError):
            found = gojson.parse(text)
            if not gojson.duplicate_paths(found):
                return found, []
    try:
        value = goyaml.parse(text)
        lines = goyaml.duplicate_keys(text)
    except goyaml.YamlError as error:
        raise _unrecognized_error(expected, str(error), body) from None
    return value, ["yaml: unmarshal errors:\n" + "\n".join(lines)] if lines else []


def _from_protobuf(body: bytes, expected: ExpectedKind) -> Any:
    try:
        return documents.from_protobuf(body, expected.group, expected.version, expected.kind)
    except ValueError as error:
        raise _unrecognized_error(expected, str(error), body) from None


def _unrecognized_error(expected: ExpectedKind, text: str, body: bytes) -> status.ApiError:
    message = (
        f"the object provided is unrecognized (must be of type {expected.kind}): {text} ({_summary(body)})"
    )
    return status.bad_request(message)


def _summary(body: bytes) -> str:
    if not body:
        return "<empty>"
    more = " ..." if len(body) > 30 else ""
    if body.startswith(b"{"):
        return body[:30].decode("utf-8", "replace") + more
    return body[:30].hex() + more


def read(body: bytes, media: str, expected: ExpectedKind) -> DecodedBody:
    """Decode and type-check a body of the *expected* kind. Raises 400 or 422."""
    value, strict_errors = raw_value(body, media, expected)
    if value is not None and not isinstance(value, dict):
        kind = "array" if isinstance(value, list) else gostruct.json_type(value)
        message = f"json: cannot unmarshal {kind} into Go value of type {_TYPE_META}"
        raise _unrecognized_error(expected, f"couldn't get version/kind; json parse error: {message}", body)
    document = dict(value or {})
    if expected.custom and not document.get("kind"):
        text = body.decode("utf-8", "replace")
        raise _unrecognized_error(expected, f"Object 'Kind' is missing in '{text}'", body)
    bad_key = next(
        (k for k in document if k in _TYPE_FIELDS and not isinstance(document[k], str | None)), None
    )
    if bad_key is not None:
        kind = gostruct.json_type(document[bad_key])
        message = f"json: cannot unmarshal {kind} into Go struct field .{bad_key} of type string"
        raise _unrecognized_error(expected, f"couldn't get version/kind; json parse error: {message}", body)
    check_kind(document, expected)
    return normalize(document, expected, strict_errors)


def check_kind(document: Json, expected: ExpectedKind) -> None:
    """Raise 400 or 422 if *document* declares another kind or apiVersion than *expected*.

    For a built-in kind, missing values are filled in. A custom resource must declare both.
    """
    kind, api_version = document.get("kind"), document.get("apiVersion")
    if expected.custom:
        if api_version != expected.api_version:
            message = (
                f"the API version in the data ({api_version or ''}) does not match the expected API version"
            )
            raise status.bad_request(f"{message} ({expected.api_version})")
        if kind != expected.kind:
            cause = status.field_invalid("kind", kind, f"must be {expected.kind}")
            name = str(dig(document, "metadata", "name") or "")
            raise status.invalid(expected.group, str(kind), name, [cause])
        return
    kind, api_version = kind or expected.kind, api_version or expected.api_version
    if (kind, api_version) == (expected.kind, expected.api_version):
        document["kind"], document["apiVersion"] = kind, api_version
        return
    group, _, version = str(api_version).rpartition("/")
    if data.full_name(group, version, str(kind)) and group == expected.group:
        inner = group.split(".")[0] or "core"
        message = f"converting ({version}.{kind}) to ({inner}.{expected.kind}): unknown conversion"
    else:
        quoted = f"{status.quote(str(kind))} is registered for version {status.quote(str(api_version))}"
        message = f'no kind {quoted} in scheme "{_SCHEME}"'
    raise decode_error(str(kind), version, expected.kind, message)


def decode_error(kind: str, version: str, expected: str, message: str) -> status.ApiError:
    return status.bad_request(f'{kind} in version "{version}" cannot be handled as a {expected}: {message}')


def normalize(document: Json, expected: ExpectedKind, strict_errors: list[str]) -> DecodedBody:
    """Type-check *document* and drop its unknown fields, as decoding into its Go struct would.

    The result holds *strict_errors* plus one for each unknown field. For a custom resource only the metadata
    is checked. Raises 400 for a value of the wrong type.
    """
    try:
        if expected.custom:
            return _custom(document, strict_errors)
        name = data.full_name(expected.group, expected.version, expected.kind)
        found, unknown = gostruct.read(name, document)
    except gostruct.GoTypeError as error:
        raise decode_error(expected.kind, expected.version, expected.kind, str(error)) from None
    return DecodedBody(found, strict_errors + _unknown(unknown))


def _custom(document: Json, strict_errors: list[str]) -> DecodedBody:
    """Type-check a custom resource's metadata. Its schema validates the rest later."""
    given = document.get("metadata")
    meta, unknown = gostruct.read(f"{data.META}.ObjectMeta", given if given is not None else {})
    if meta.get("creationTimestamp") is None:
        meta.pop("creationTimestamp", None)
    document["metadata"] = meta
    return DecodedBody(document, strict_errors + _unknown([f"metadata.{path}" for path in unknown]))


def _unknown(paths: list[str]) -> list[str]:
    return [f"unknown field {status.quote(path)}" for path in paths]


def apply_field_validation(strict_errors: list[str], validation: str, expected: ExpectedKind) -> list[str]:
    """Handle the errors for unknown and duplicate fields as the `fieldValidation` mode asks.

    Warn returns them as warnings, Ignore returns [], and Strict raises 400 if there are any.
    """
    if validation == "Ignore" or not strict_errors:
        return []
    if validation == "Strict":
        message = f"strict decoding error: {', '.join(strict_errors)}"
        raise decode_error(expected.kind, expected.version, expected.kind, message)
    return strict_errors


def validate_type_meta(document: Json, expected: ExpectedKind) -> list[Cause]:
    """Return a validation error for each of a patched object's apiVersion and kind that has changed."""
    found = []
    if document.get("apiVersion") != expected.api_version:
        why = f"must be {expected.api_version}"
        found.append(status.field_invalid("apiVersion", document.get("apiVersion"), why))
    if document.get("kind") != expected.kind:
        found.append(status.field_invalid("kind", document.get("kind"), f"must be {expected.kind}"))
    return found
