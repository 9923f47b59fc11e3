"""Validate the type and bounds of individual overlay fields.

Error details name the field and never include its value.
"""

from collections.abc import Mapping

from grid.contract.canonical import MAX_SAFE_INTEGER
from grid.contract.instants import read_instant
from grid.contract.overlay import Admission, Credential, Tier, is_identifier
from grid.contract.reasons import OverlayRejected, RejectReason

type Json = Mapping[str, object]

_ADMISSIONS = {state.value: state for state in Admission}
_TIERS = {tier.value: tier for tier in Tier}
_CREDENTIAL = {"strategy", "secretRef"}
_SECRET_REF = {"namespace", "name", "key"}


def mapping(value: object, field: str) -> Json:
    if not isinstance(value, dict):
        raise OverlayRejected(RejectReason.MALFORMED_STRUCTURE, f"{field} is not an object")
    return value


def required(owner: Json, field: str) -> object:
    if field not in owner:
        raise OverlayRejected(RejectReason.MALFORMED_STRUCTURE, f"{field} is missing")
    return owner[field]


def text(value: object, field: str) -> str:
    if not isinstance(value, str):
        raise OverlayRejected(RejectReason.MALFORMED_STRUCTURE, f"{field} is not a string")
    return value


def identifier(owner: Json, field: str) -> str:
    value = text(required(owner, field), field)
    if not is_identifier(value):
        raise OverlayRejected(RejectReason.INVALID_IDENTIFIER, field)
    return value


def optional_identifier(owner: Json, field: str) -> str:
    """Read an optional identifier field. Returns "" if the field is missing or invalid.

    An invalid value is ignored, as it is by an older gateway that does not know the field.
    """
    value = owner.get(field)
    return value if isinstance(value, str) and is_identifier(value) else ""


def optional_identifiers(owner: Json, field: str) -> tuple[str, ...]:
    """Return the valid identifiers in an overlay's list field, skipping invalid items.

    Returns () if the field is missing or is not a list.
    """
    values = owner.get(field)
    if not isinstance(values, list):
        return ()
    return tuple(value for value in values if isinstance(value, str) and is_identifier(value))


def instant(owner: Json, field: str) -> float:
    try:
        return read_instant(text(required(owner, field), field))
    except ValueError:
        raise OverlayRejected(RejectReason.INVALID_TIMESTAMP, field) from None


def counting(owner: Json, field: str, reason: RejectReason, least: int) -> int:
    """Read an integer field between *least* and 2^53 - 1. Floats such as 1.0 are rejected."""
    value = required(owner, field)
    if not isinstance(value, int) or isinstance(value, bool) or not least <= value <= MAX_SAFE_INTEGER:
        raise OverlayRejected(reason, field)
    return value


def bounded(owner: Json, field: str, default: int, most: int) -> int:
    """Read an integer field between 1 and *most*, or return *default* if it is missing."""
    value = owner.get(field)
    if value is None:
        return default
    if not isinstance(value, int) or isinstance(value, bool) or not 1 <= value <= most:
        raise OverlayRejected(RejectReason.MALFORMED_STRUCTURE, f"{field} is not an integer from 1 to {most}")
    return value


def flag(owner: Json, field: str, default: bool) -> bool:
    value = owner.get(field, default)
    if not isinstance(value, bool):
        raise OverlayRejected(RejectReason.MALFORMED_STRUCTURE, f"{field} is not true or false")
    return value


def optional_flag(owner: Json, field: str) -> bool | None:
    """Read a boolean overlay field, or return None if it is missing or null.

    Any other value than `false` counts as true.
    """
    return None if owner.get(field) is None else owner[field] is not False


def score(owner: Json) -> float | None:
    value = owner.get("score")
    if value is None:
        return None
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise OverlayRejected(RejectReason.MALFORMED_STRUCTURE, "score is not a number")
    return float(value)


def admission(owner: Json) -> Admission:
    found = _ADMISSIONS.get(text(required(owner, "admission_state"), "admission_state"))
    if found is None:
        raise OverlayRejected(RejectReason.UNKNOWN_ADMISSION_STATE)
    return found


def tier(owner: Json) -> Tier:
    found = _TIERS.get(text(required(owner, "selection_tier"), "selection_tier"))
    if found is None:
        raise OverlayRejected(RejectReason.UNKNOWN_SELECTION_TIER)
    return found


def credential(owner: Json) -> Credential | None:
    """Parse a credential reference. Unknown fields are rejected because they might contain a token."""
    if owner.get("credential") is None:
        return None
    reference = _strict_mapping(owner["credential"], _CREDENTIAL, "credential")
    secret = _strict_mapping(required(reference, "secretRef"), _SECRET_REF, "secretRef")
    return Credential(
        strategy=identifier(reference, "strategy"),
        namespace=identifier(secret, "namespace"),
        name=identifier(secret, "name"),
        key=identifier(secret, "key"),
    )


def _strict_mapping(value: object, known: set[str], field: str) -> Json:
    found = mapping(value, field)
    if found.keys() - known:
        raise OverlayRejected(RejectReason.INVALID_CREDENTIAL, f"{field} has unknown fields")
    return found
