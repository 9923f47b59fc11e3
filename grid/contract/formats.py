"""One parser per overlay format. Each returns an Overlay or raises OverlayRejected.

Grid writes v1alpha2. Gateways may still have 1.0.0 envelopes or flat documents from earlier control planes,
and each format is validated by its own rules only.
"""

from dataclasses import replace

from grid.contract import fields
from grid.contract.candidates import lenient, not_empty, read_candidates, strict
from grid.contract.canonical import canonical
from grid.contract.digest import PREFIX, content_digest, sha256
from grid.contract.names import OVERLAY_V1ALPHA1, OVERLAY_V1ALPHA2
from grid.contract.overlay import Format, Overlay
from grid.contract.packed_candidates import read_packed
from grid.contract.reasons import OverlayRejected, RejectReason

# Fields covered by the envelope's digest, which unlike v1alpha2 includes scores.
_ENVELOPE_COVERED = ("candidates", "local_site", "network")
_YEAR_10000_S = 253_402_300_800


def read_v1alpha2(document: fields.Json) -> Overlay:
    """Parse an overlay in the current format, v1alpha2, and verify its content digest.

    Unknown fields are allowed. Those inside `consumer` or a candidate count towards the digest. Raises
    OverlayRejected.
    """
    if document["api_version"] != OVERLAY_V1ALPHA2:
        raise OverlayRejected(RejectReason.UNSUPPORTED_SCHEMA_VERSION, "api_version")
    consumer = fields.mapping(fields.required(document, "consumer"), "consumer")
    overlay = Overlay(
        format=Format.V1ALPHA2,
        grid_id=fields.identifier(document, "grid_id"),
        network=fields.identifier(document, "network"),
        gateway=fields.identifier(consumer, "gateway"),
        site=fields.identifier(consumer, "site"),
        revision=fields.counting(document, "revision", RejectReason.INVALID_REVISION, least=1),
        digest=content_digest(document),
        generated_at=(generated_at := fields.instant(document, "generated_at")),
        valid_until=(valid_until := fields.instant(document, "valid_until")),
        candidates=read_candidates(document, strict),
        unavailable_models=_names(document.get("unavailable_models")),
        exhausted_tenants=_names(document.get("exhausted_tenants")),
        unavailable_routes=_routes(document.get("unavailable_routes")),
        budget_resets=_times(document.get("budget_resets")),
        unchecked_models=_names(document.get("unchecked_models")),
    )
    if valid_until <= generated_at:
        raise OverlayRejected(RejectReason.INVALID_VALIDITY, "valid_until is not after generated_at")
    if fields.text(fields.required(document, "content_digest"), "content_digest") != overlay.digest:
        raise OverlayRejected(RejectReason.DIGEST_MISMATCH)
    if packed := read_packed(document, consumer, overlay.candidates):
        return replace(overlay, candidates=overlay.candidates + packed.candidates, packed=packed)
    return overlay


def read_envelope(document: fields.Json) -> Overlay:
    """Parse an overlay in the legacy 1.x envelope format, and verify its digest. Raises OverlayRejected.

    The envelope wraps the candidates with a scope (network, gateway and site), a digest, and a revision that
    must equal the digest.
    """
    version = fields.text(document["schema_version"], "schema_version")
    if not version.startswith("1."):
        raise OverlayRejected(RejectReason.UNSUPPORTED_SCHEMA_VERSION, "schema_version")
    revision = fields.mapping(fields.required(document, "revision"), "revision")
    stated = fields.mapping(fields.required(document, "content_digest"), "content_digest")
    scope = fields.mapping(fields.required(document, "scope"), "scope")
    payload = fields.mapping(fields.required(document, "overlay"), "overlay")
    overlay = Overlay(
        format=Format.ENVELOPE,
        network=fields.identifier(payload, "network"),
        gateway=fields.identifier(scope, "gateway"),
        namespace=fields.identifier(scope, "namespace"),
        site=fields.identifier(payload, "local_site"),
        digest=_payload_digest(payload),
        generated_at=_optional_instant(payload, "generated_at"),
        candidates=not_empty(read_candidates(payload, lenient)),
    )
    for field, inside in (("network", overlay.network), ("local_site", overlay.site)):
        if fields.identifier(scope, field) != inside:
            raise OverlayRejected(RejectReason.SCOPE_MISMATCH, f"scope.{field} does not match the overlay")
    # Check the digest first: the revision is meaningless if the digest is wrong.
    if _sha256_value(stated) != overlay.digest:
        _refuse_selection_policy(payload, _sha256_value(stated))
        raise OverlayRejected(RejectReason.DIGEST_MISMATCH)
    if _sha256_value(revision) != overlay.digest:
        raise OverlayRejected(RejectReason.REVISION_DIGEST_MISMATCH)
    return overlay


def read_flat(document: fields.Json) -> Overlay:
    """Parse the flat v1alpha1 format, in which version, network and timestamp are optional."""
    if document.get("apiVersion", OVERLAY_V1ALPHA1) != OVERLAY_V1ALPHA1:
        raise OverlayRejected(RejectReason.UNSUPPORTED_SCHEMA_VERSION, "apiVersion")
    if "revision" in document:
        fields.identifier(document, "revision")
    stamp = "generatedAt" if "generatedAt" in document else "generated_at"
    return Overlay(
        format=Format.FLAT,
        network=fields.identifier(document, "network") if "network" in document else "",
        gateway="",
        site=fields.identifier(document, "local_site"),
        digest=_payload_digest(document),
        generated_at=_optional_instant(document, stamp),
        candidates=not_empty(read_candidates(document, lenient)),
    )


def _names(value: object) -> frozenset[str]:
    """Read an optional list of names, skipping invalid entries instead of rejecting the overlay."""
    return frozenset(name for name in (value if isinstance(value, list) else ()) if isinstance(name, str))


def _routes(value: object) -> frozenset[tuple[str, str, bool]]:
    """Read an optional list of (model, cluster, is external) routes, skipping invalid entries."""
    routes = set()
    for entry in value if isinstance(value, list) else ():
        match entry:
            case [str(model), str(cluster), bool(is_external)]:
                routes.add((model, cluster, is_external))
            case _:
                continue
    return frozenset(routes)


def _times(value: object) -> dict[str, int]:
    """Read an optional mapping of names to Unix seconds, skipping invalid entries."""
    if not isinstance(value, dict):
        return {}
    return {name: at for name, at in value.items() if type(at) is int and 0 < at < _YEAR_10000_S}


def _payload_digest(payload: fields.Json) -> str:
    return sha256(canonical({name: payload[name] for name in _ENVELOPE_COVERED if name in payload}))


def _refuse_selection_policy(payload: fields.Json, stated_digest: str) -> None:
    """Raise OverlayRejected if an envelope's digest is valid only with `selection_policy` included.

    The error then names that unsupported field instead of a digest mismatch. To ignore a policy would send
    all traffic to the first candidate.
    """
    covered = {name: payload[name] for name in (*_ENVELOPE_COVERED, "selection_policy") if name in payload}
    if sha256(canonical(covered)) == stated_digest:
        detail = "selection_policy is not supported, nor its selection_group and traffic_weight"
        raise OverlayRejected(RejectReason.UNSUPPORTED_SCHEMA_VERSION, detail)


def _sha256_value(owner: fields.Json) -> str:
    """Convert an envelope's digest object to the `sha256:…` form."""
    if fields.text(fields.required(owner, "algorithm"), "algorithm") != "sha256":
        raise OverlayRejected(RejectReason.MALFORMED_STRUCTURE, "algorithm is not sha256")
    return PREFIX + fields.text(fields.required(owner, "value"), "value")


def _optional_instant(owner: fields.Json, field: str) -> float | None:
    return None if owner.get(field) is None else fields.instant(owner, field)
