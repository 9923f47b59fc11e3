"""Patch errors, carrying the fields of their Status response."""

from forge.embedded.api.schema.causes import go_str
from forge.embedded.api.schema.model import JSON, Cause


class PatchRejected(Exception):
    """A patch that cannot be applied, with the HTTP code, reason and details of its error response.

    `details` of None is omitted from the Status, while {} is included.
    """

    def __init__(self, message: str, code: int, reason: str = "", details: JSON | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.code = code
        self.reason = reason
        self.details = details


def decode_error(detail: str) -> PatchRejected:
    """Build the 400 for a body that is not a patch."""
    return PatchRejected(f"error decoding patch: {detail}", 400, "BadRequest")


def too_deep() -> PatchRejected:
    """Build the 400 for a patch or result that exceeds the nesting limit."""
    return decode_error("exceeded max depth")


def apply_error() -> PatchRejected:
    """Build kube-apiserver's generic 422 for a JSON Patch operation that cannot be applied."""
    message = "the server rejected our request due to an error in our request"
    return PatchRejected(message, 422, "Invalid", {})


def malformed_patch(detail: str) -> PatchRejected:
    """Build the 500 that kube-apiserver returns for a malformed strategic patch."""
    return PatchRejected(detail, 500)


def type_error(patch: object, detail: str) -> PatchRejected:
    """Build the 422 for a patch result that no longer matches its Go type."""
    message = f'Invalid value: "{go_str(patch)}": {detail}'
    cause = Cause("patch", "FieldValueInvalid", message)
    return PatchRejected(f' "" is invalid: patch: {message}', 422, "Invalid", {"causes": [cause.as_json()]})


def json_kind(value: object) -> str:
    """Name a value's JSON type as Go's decoder does."""
    if isinstance(value, bool):
        return "bool"
    kinds = ((dict, "object"), (list, "array"), (str, "string"), ((int, float), "number"))
    return next((word for types, word in kinds if isinstance(value, types)), "null")
