"""Parse and validate an overlay document. Every failure is an OverlayRejected.

    size, JSON, bounds -> format -> fields, candidates, digest -> scope -> clock and history

The operator, overlay-sync and the gateway share this parser, so they accept the same documents. Expiry is not
checked here because it is gateway policy.
"""

from grid.contract import fields
from grid.contract.formats import read_envelope, read_flat, read_v1alpha2
from grid.contract.overlay import CLOCK_SKEW_S, Format, Overlay, Scope
from grid.contract.reasons import OverlayRejected, RejectReason
from grid.contract.strict_json import decode

ANYBODY = Scope()

# A document with any of these fields but no version is rejected instead of being parsed as flat.
_ENVELOPE_FIELDS = frozenset(
    {"content_digest", "scope", "provenance", "overlay", "grid_id", "consumer", "valid_until"}
)


def parse(
    data: bytes,
    *,
    expected: Scope = ANYBODY,
    previous: Overlay | None = None,
    now: float | None = None,
) -> Overlay:
    """Parse *data* as an overlay, or raise OverlayRejected.

    previous: the last accepted overlay, for rollback and conflict checks.
    now: the reader's clock in Unix seconds; None skips the clock skew check.
    """
    overlay = _read(fields.mapping(decode(data), "document"))
    if part := expected.mismatch(overlay):
        raise OverlayRejected(RejectReason.SCOPE_MISMATCH, f"the overlay is for a different {part}")
    _check_clock(overlay, now)
    _check_history(overlay, previous)
    return overlay


def _read(document: fields.Json) -> Overlay:
    if "api_version" in document and "schema_version" in document:
        raise OverlayRejected(RejectReason.MALFORMED_STRUCTURE, "both api_version and schema_version are set")
    if "api_version" in document:
        return read_v1alpha2(document)
    if "schema_version" in document:
        return read_envelope(document)
    if document.keys() & _ENVELOPE_FIELDS or isinstance(document.get("revision"), dict):
        raise OverlayRejected(RejectReason.MISSING_SCHEMA_VERSION)
    return read_flat(document)


def _check_clock(overlay: Overlay, now: float | None) -> None:
    """Reject a v1alpha2 overlay that was generated more than 30 seconds after *now*, if *now* is given.

    Timestamps in older formats are informational.
    """
    if now is None or overlay.format is not Format.V1ALPHA2 or overlay.generated_at is None:
        return
    if overlay.generated_at > now + CLOCK_SKEW_S:
        raise OverlayRejected(RejectReason.CLOCK_SKEW, "generated in the future")


def _check_history(overlay: Overlay, previous: Overlay | None) -> None:
    """Raise OverlayRejected if *overlay* rolls back, or conflicts with, the accepted overlay *previous*.

    A rollback has a lower revision and an older `generated_at`. A conflict has the same revision and another
    digest, and is not newer. A newer document always passes, because an operator that lost its state starts
    counting revisions again. Formats without revisions are not checked.
    """
    if previous is None or previous.revision is None or overlay.revision is None:
        return
    newer = (overlay.generated_at or 0) > (previous.generated_at or 0)
    if overlay.revision == previous.revision and overlay.digest != previous.digest and not newer:
        raise OverlayRejected(RejectReason.REVISION_CONFLICT)
    older = (overlay.generated_at or 0) < (previous.generated_at or 0)
    if overlay.revision < previous.revision and older:
        raise OverlayRejected(RejectReason.REVISION_ROLLBACK)
