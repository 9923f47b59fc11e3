"""Serialise an Overlay as a deterministic v1alpha2 document.

Each candidate is one line. That line without its score is also the canonical text for the digest, so the two
cannot disagree and each candidate is serialised once.
"""

import json
from collections.abc import Iterable
from json.encoder import encode_basestring as quoted

from grid.contract.canonical import canonical
from grid.contract.digest import sha256
from grid.contract.instants import write_instant
from grid.contract.names import OVERLAY_V1ALPHA2
from grid.contract.overlay import FULL_PERCENT, Candidate, Credential, Overlay, PackedCandidates

# More digits would only add churn to the document.
_SCORE_DIGITS = 4


def routed_text(candidate: Candidate) -> str:
    """Return a candidate's RFC 8785 JSON, omitting the score and unset fields."""
    credential = "" if candidate.credential is None else f'"credential":{_credential(candidate.credential)},'
    external = (
        "" if candidate.external is None else f'"external":{"true" if candidate.external else "false"},'
    )
    tier = "" if candidate.tier is None else f'"selection_tier":"{candidate.tier}",'
    ramp = "" if candidate.ramp_percent == FULL_PERCENT else f'"ramp_percent":{candidate.ramp_percent},'
    overflow = '"overflow":true,' if candidate.overflow else ""
    region = f'"region":{quoted(candidate.region)},' if candidate.region else ""
    weight = "" if candidate.weight == 1 else f',"traffic_weight":{candidate.weight}'
    former = f'"former_cluster":{quoted(candidate.former_cluster)},' if candidate.former_cluster else ""
    apis = ""
    if candidate.api_clusters:
        apis = f'"api_clusters":[{",".join(map(quoted, candidate.api_clusters))}],'
    return (
        f'{{"admission_state":"{candidate.admission}",{apis}"cluster":{quoted(candidate.cluster)},{credential}'
        f'{external}{former}"fresh":{"true" if candidate.fresh else "false"},"kind":{quoted(candidate.kind)},'
        f'{_load(candidate)}"name":{quoted(candidate.name)},{overflow}{ramp}"rank":{candidate.rank},'
        f'{region}{tier}"site":{quoted(candidate.site)},"stable_id":{quoted(candidate.stable_id)}{weight}}}'
    )


def _load(candidate: Candidate) -> str:
    learned, percent, ceiling = (
        candidate.learned_concurrency,
        candidate.load_percent,
        candidate.max_concurrency,
    )
    return (
        (f'"learned_concurrency":{learned},' if learned else "")
        + ("" if percent == FULL_PERCENT else f'"load_percent":{percent},')
        + (f'"max_concurrency":{ceiling},' if ceiling else "")
    )


def digest_of(
    grid_id: str,
    network: str,
    gateway: str,
    site: str,
    texts: Iterable[str],
    *,
    packed: PackedCandidates | None = None,
) -> str:
    """Compute the content digest from the listed candidates' `routed_text` values, in order."""
    scope = {"consumer": _consumer(gateway, site, packed), "grid_id": grid_id, "network": network}
    # "candidates" sorts before the other keys.
    return sha256(f'{{"candidates":[{",".join(texts)}],{canonical(scope).decode()[1:]}'.encode())


def _consumer(gateway: str, site: str, packed: PackedCandidates | None) -> dict[str, str]:
    return {"gateway": gateway, "site": site, **({"packed_digest": packed.digest} if packed else {})}


def write(overlay: Overlay, texts: Iterable[str] | None = None) -> bytes:
    """Serialise *overlay* with one candidate per line, so that revisions are easy to diff.

    The overlay needs a revision, both timestamps and a digest from `digest_of`.
    texts: the listed candidates' `routed_text` values, if already computed.
    """
    if overlay.revision is None or overlay.generated_at is None or overlay.valid_until is None:
        raise ValueError("writing an overlay requires revision, generated_at and valid_until")
    head: dict[str, object] = {
        "api_version": OVERLAY_V1ALPHA2,
        "grid_id": overlay.grid_id,
        "network": overlay.network,
        "consumer": _consumer(overlay.gateway, overlay.site, overlay.packed),
        "revision": overlay.revision,
        "content_digest": overlay.digest,
        "generated_at": write_instant(overlay.generated_at),
        "valid_until": write_instant(overlay.valid_until),
    }
    if overlay.unavailable_models:
        head["unavailable_models"] = sorted(overlay.unavailable_models)
    if overlay.exhausted_tenants:
        head["exhausted_tenants"] = sorted(overlay.exhausted_tenants)
    if overlay.unavailable_routes:
        head["unavailable_routes"] = sorted(overlay.unavailable_routes)
    if overlay.budget_resets:
        head["budget_resets"] = dict(sorted(overlay.budget_resets.items()))
    if overlay.unchecked_models:
        head["unchecked_models"] = sorted(overlay.unchecked_models)
    if overlay.packed:
        head["packed_candidates"] = overlay.packed.text
    lines = [f"  {_json(name)}: {_json(value)},\n" for name, value in head.items()]
    texts = map(routed_text, overlay.listed) if texts is None else texts
    scored = map(_with_score, texts, overlay.listed, strict=False)
    candidates = ",\n".join([f"    {line}" for line in scored])
    body = f"[\n{candidates}\n  ]" if candidates else "[]"
    return f'{{\n{"".join(lines)}  "candidates": {body}\n}}\n'.encode()


def _with_score(text: str, candidate: Candidate) -> str:
    return (
        text if candidate.score is None else f'{text[:-1]},"score":{round(candidate.score, _SCORE_DIGITS)}}}'
    )


def _credential(credential: Credential) -> str:
    reference = {"namespace": credential.namespace, "name": credential.name, "key": credential.key}
    return canonical({"strategy": credential.strategy, "secretRef": reference}).decode()


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
