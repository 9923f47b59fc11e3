"""Load grid_route's inputs at build time: the overlay file, static candidates and affinity secrets."""

import math
import os
import secrets
from pathlib import Path
from typing import Final

from edge.filters.context import FilterContext
from edge.filters.grid_route.options import Options, OverlayScope, StaticCandidate
from edge.filters.secret_reader import FilterConfigError
from edge.overlay_reload import OverlayFile, count_reload, register_labels
from edge.routing.overlay_store import OverlayStore
from edge.routing.sessions.affinity import AffinitySecret
from edge.routing.snapshot import Snapshot, index
from grid.contract.accepted_keys import MIN_KEY_BYTES, SUFFIX, parse_accepted
from grid.contract.digest import stable_id
from grid.contract.overlay import Candidate, Format, Overlay, Scope, Tier
from grid.contract.reasons import RejectReason

_PUBLIC_KEY: Final = b"praxis-portable-affinity-v1"


def read_secrets(options: Options, context: FilterContext) -> tuple[AffinitySecret, ...]:
    """Return the keys that hash sessions, the current one first; none if affinity is off.

    Without a secret file, the key is the public one for portable affinity, or else a random one. Raises
    FilterConfigError.
    """
    affinity = options.enabled_affinity
    if affinity is None:
        return ()
    if options.has_portable_affinity:
        return (AffinitySecret(_PUBLIC_KEY),)
    if not affinity.secret_file:
        shared = context.state.shared  # all workers need the same secret
        fresh = AffinitySecret(secrets.token_bytes(32) if shared is None else shared.secret)
        return (context.state.get_or_create(context.filter_id, AffinitySecret, lambda: fresh),)
    paths = {"secret_file": affinity.secret_file, "previous_secret_file": affinity.previous_secret_file}
    found = []
    for name, path in paths.items():
        if path is not None:
            material = context.files.read(path, "affinity", name)
            if len(material) < MIN_KEY_BYTES:
                raise FilterConfigError(
                    f"{path} must contain at least {MIN_KEY_BYTES} bytes", "affinity", name
                )
            found.append(material)
    for material in _accepted_keys(affinity.secret_file + SUFFIX, context):
        if material not in found:
            found.append(material)
    return tuple(AffinitySecret(each) for each in found)


def _accepted_keys(path: str, context: FilterContext) -> tuple[bytes, ...]:
    """Read the additional affinity keys accepted during a rotation. Raises FilterConfigError."""
    context.files.watch_optional(Path(path))
    if not os.path.lexists(path):
        return ()
    content = context.files.read(path, "affinity", "secret_file")
    try:
        return parse_accepted(content)
    except ValueError as invalid:
        raise FilterConfigError(f"{path} is invalid: {invalid}", "affinity", "secret_file") from None


def overlay_file(options: Options, context: FilterContext) -> OverlayFile | None:
    """Load the overlay file, or return None if the filter has static candidates.

    The file's state survives reloads while its path and scope are unchanged. Raises FilterConfigError if
    there is no valid overlay, unless `start_unready` is set.
    """
    if options.overlay_file is None:
        return None
    expected = options.expected_overlay_scope or OverlayScope()
    scope = Scope(expected.network, expected.gateway, expected.local_site)
    state_key = f"overlay:{options.overlay_file}:{scope}:{expected.namespace}"
    path = Path(options.overlay_file)
    file = context.state.get_or_create(
        state_key, OverlayFile, lambda: OverlayFile(path, OverlayStore(scope, expected.namespace))
    )
    count_reload(context.metrics, file, file.reload(context.wall()))
    rejection = file.accepted.last_rejection
    if file.accepted.overlay is None and rejection is not None and not options.start_unready:
        context.files.seen.add(path)  # watch it: a new overlay may make this configuration valid
        if rejection.reason is RejectReason.MISSING_KEY:
            raise FilterConfigError(f"{path}: no such file", "overlay_file")
        why = f"{rejection.reason}, {file.accepted.detail}" if file.accepted.detail else rejection.reason
        raise FilterConfigError(f"{path} is not a valid overlay: {why}", "overlay_file")
    return file


def static_snapshot(options: Options, context: FilterContext) -> Snapshot:
    """Build a snapshot from the configured candidates. Raises FilterConfigError."""
    for at, given in enumerate(options.candidates):
        if given.cluster not in context.clusters:
            raise FilterConfigError(f"no cluster {given.cluster!r}", "candidates", at, "cluster")
    found = tuple(
        Candidate(
            given.kind,
            given.name,
            given.site,
            given.cluster,
            stable_id(given.kind, given.name, given.site, given.cluster),
            tier=_static_tier(given, options),
            rank=rank,
            fresh=given.fresh,
            region=given.region,
            external=bool(given.external) if options.spread == "least_request" else given.external,
            weight=given.weight,
            max_concurrency=given.max_concurrency or 0,
        )
        for rank, given in enumerate(options.candidates)
    )
    overlay = Overlay(Format.FLAT, "", "", options.local_site, "static", found)
    register_labels(context.metrics, overlay)
    return index(overlay, context.clusters, context.wall())


def server_ceilings(options: Options) -> dict[str, float]:
    """Return the highest `max_concurrency` of each cluster whose static candidates have different ones.

    A candidate without `max_concurrency` counts as infinite.
    """
    ceilings: dict[str, set[float]] = {}
    for given in options.candidates:
        ceilings.setdefault(given.cluster, set()).add(given.max_concurrency or math.inf)
    return {cluster: float(max(found)) for cluster, found in ceilings.items() if len(found) > 1}


def _static_tier(given: StaticCandidate, options: Options) -> Tier | None:
    """Return a static candidate's locality tier: same site, another region, or unknown if external.

    `spread: least_request` treats the candidates of one tier as equals. The other spreads go by list order,
    and get None.
    """
    if options.spread != "least_request":
        return None
    if given.external:
        return Tier.UNKNOWN
    return Tier.SAME_SITE if given.site == options.local_site else Tier.CROSS_REGION
