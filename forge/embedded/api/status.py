"""API errors and Status objects, worded as kube-apiserver words them.

A write of one object that raises ApiError has changed nothing.
"""

import json
from collections.abc import Iterable, Sequence
from typing import Protocol

from forge.embedded.api.machinery.values import Json
from forge.embedded.api.schema.model import Cause


class StatusCause(Protocol):
    """The fields of a Status cause."""

    @property
    def field(self) -> str: ...
    @property
    def reason(self) -> str: ...
    @property
    def message(self) -> str: ...


class ApiError(Exception):
    """A failed request, sent to the client as a Status.

    details: the Status's `details`, omitted if None.
    retry_after: seconds for the Retry-After header.
    text: if true, the response is the plain message instead of a Status.
    """

    def __init__(
        self,
        code: int,
        reason: str,
        message: str,
        details: Json | None = None,
        *,
        retry_after: int = 0,
        text: bool = False,
        continue_token: str = "",
    ) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.message = message
        self.details = details
        self.retry_after = retry_after
        self.text = text
        self.continue_token = continue_token

    def status(self) -> Json:
        """Build the Status object."""
        metadata = {"continue": self.continue_token} if self.continue_token else {}
        body: Json = {"kind": "Status", "apiVersion": "v1", "metadata": metadata}
        body |= {"status": "Failure", "message": self.message}
        if self.reason:
            body["reason"] = self.reason
        if self.details is not None:
            body["details"] = self.details
        body["code"] = self.code
        return body


def qualified_name(kind: str, group: str) -> str:
    """Join a name and its API group, as in `gadgets.demo.test`. The core group adds no suffix."""
    return f"{kind}.{group}" if group else kind


def _details(name: str, group: str, kind: str) -> Json:
    parts = {"name": name, "group": group, "kind": kind}
    return {key: value for key, value in parts.items() if value}


def not_found(group: str, plural: str, name: str) -> ApiError:
    message = f'{qualified_name(plural, group)} "{name}" not found'
    return ApiError(404, "NotFound", message, _details(name, group, plural))


def already_exists(group: str, plural: str, name: str, *, terminating: bool = False) -> ApiError:
    message = f'{qualified_name(plural, group)} "{name}" already exists'
    if terminating:
        message = f"object is being deleted: {message}"
    return ApiError(409, "AlreadyExists", message, _details(name, group, plural))


def conflict(group: str, kind: str, name: str, why: str) -> ApiError:
    message = f'Operation cannot be fulfilled on {qualified_name(kind, group)} "{name}": {why}'
    return ApiError(409, "Conflict", message, _details(name, group, kind))


STALE = "the object has been modified; please apply your changes to the latest version and try again"


def bad_request(message: str) -> ApiError:
    return ApiError(400, "BadRequest", message)


def internal(message: str) -> ApiError:
    return ApiError(500, "", message)


def unauthorized() -> ApiError:
    return ApiError(401, "Unauthorized", "Unauthorized")


def forbidden(group: str, plural: str, name: str, why: str) -> ApiError:
    subject = qualified_name(plural, group) + (f' "{name}"' if name else "")
    return ApiError(403, "Forbidden", f"{subject} is forbidden: {why}", _details(name, group, plural))


def forbidden_path(user: str, verb: str, path: str) -> ApiError:
    message = f"forbidden: User {quote(user)} cannot {verb} path {quote(path)}"
    return ApiError(403, "Forbidden", message, {})


def no_such_page() -> ApiError:
    return ApiError(404, "NotFound", "404 page not found\n", text=True)


def no_such_resource(missing: str = "") -> ApiError:
    """Build a 404. *missing* names a feature that real Kubernetes has and this server lacks."""
    message = "the server could not find the requested resource"
    if missing:
        message += f": the embedded Kubernetes has no {missing}"
    return ApiError(404, "NotFound", message, {})


def method_not_allowed(group: str = "", plural: str = "", verb: str | None = None) -> ApiError:
    """Build the 405 error for an HTTP method that a resource does not support.

    With *verb*, the message names the verb and the resource. Otherwise it is kube-apiserver's generic one.
    """
    if verb is None:
        message = "the server does not allow this method on the requested resource"
        return ApiError(405, "MethodNotAllowed", message, {})
    kind = qualified_name(plural, group)
    message = f"{verb} is not supported on resources of kind {quote(kind)}"
    return ApiError(405, "MethodNotAllowed", message, _details("", group, plural))


def not_acceptable(offered: Sequence[str]) -> ApiError:
    message = f"only the following media types are accepted: {', '.join(offered)}"
    return ApiError(406, "NotAcceptable", message)


def unsupported_media_type(offered: Sequence[str]) -> ApiError:
    message = "the body of the request was in an unknown format - accepted media types include: " + ", ".join(
        offered
    )
    return ApiError(415, "UnsupportedMediaType", message)


def too_large() -> ApiError:
    message = "Request entity too large: limit is 3145728"
    return ApiError(413, "RequestEntityTooLarge", message)


def expired(message: str, continue_token: str = "") -> ApiError:
    return ApiError(410, "Expired", message, continue_token=continue_token)


def version_too_large(opts: int, current: int) -> ApiError:
    message = f"Timeout: Too large resource version: {opts}, current: {current}"
    cause = {"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}
    details = {"causes": [cause], "retryAfterSeconds": 1}
    return ApiError(504, "Timeout", message, details, retry_after=1)


def invalid(group: str, kind: str, name: str, causes: Iterable[StatusCause]) -> ApiError:
    """Build a 422 from *causes*, keeping their order and omitting duplicates from the message."""
    found = list(causes)
    lines = list(dict.fromkeys(f"{c.field}: {c.message}" if c.field else c.message for c in found))
    message = lines[0] if len(lines) == 1 else f"[{', '.join(lines)}]"
    details = _details(name, group, kind)
    if found:
        details["causes"] = [
            {k: v for k, v in (("reason", c.reason), ("message", c.message), ("field", c.field)) if v}
            for c in found
        ]
    return ApiError(422, "Invalid", f'{qualified_name(kind, group)} "{name}" is invalid: {message}', details)


def quote(value: str) -> str:
    """Quote a string like Go's `%q`."""
    return json.dumps(value, ensure_ascii=False)


def field_invalid(field: str, value: object, why: str) -> Cause:
    """Build a FieldValueInvalid cause."""
    return Cause(field, "FieldValueInvalid", f"Invalid value: {format_value(value)}: {why}")


def field_required(field: str, why: str = "") -> Cause:
    return Cause(field, "FieldValueRequired", f"Required value: {why}" if why else "Required value")


def field_forbidden(field: str, why: str) -> Cause:
    return Cause(field, "FieldValueForbidden", f"Forbidden: {why}")


def field_not_supported(field: str, value: object, offered: Sequence[str]) -> Cause:
    listed = ", ".join(quote(o) for o in offered)
    message = f"Unsupported value: {format_value(value)}: supported values: {listed}"
    return Cause(field, "FieldValueNotSupported", message)


def field_duplicate(field: str, value: object) -> Cause:
    return Cause(field, "FieldValueDuplicate", f"Duplicate value: {format_value(value)}")


def field_too_long(field: str, limit: int) -> Cause:
    return Cause(field, "FieldValueTooLong", f"Too long: may not be more than {limit} bytes")


def format_value(value: object) -> str:
    """Format a value for an error message: strings quoted, string lists in Go syntax."""
    if isinstance(value, str):
        return quote(value)
    if isinstance(value, list) and all(isinstance(v, str) for v in value):
        return "[]string{" + ", ".join(quote(v) for v in value) + "}"
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)
