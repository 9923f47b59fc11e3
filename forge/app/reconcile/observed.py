"""Observe a lab's live resources: on the host, in its clusters and on disk.

In-cluster resources are found through the state. One is up to date while the cluster id matches and none of
its objects has drifted.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace

from forge import catalog
from forge.errors import ForgeError
from forge.plan import links
from forge.plan.data import is_named_volume, with_retention
from forge.plan.faults import Fault
from forge.plan.fingerprint import has_other_key, keyed
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.host import Host
from forge.plan.pushes import pushed_images
from forge.plan.resources import ClusterResource
from forge.plan.values import Desired, Key, Observed, Owner, Phase, Recorded, RecordPhase
from forge.stack.drift import PENDING
from forge.stack.step_drift import check_drift, with_current_fingerprint


@dataclass(frozen=True, slots=True)
class ObservedState:
    """A view of one lab's live state, which `observe_lab` reads.

    now: Unix seconds, for expiry checks.
    held: the UIDs of workloads that a fault has stopped; their replica count is not drift.
    key: the lab's key for fingerprints.
    faults: the active faults; what they do to a link is not drift.
    """

    host: Host
    lab: resource_kind.LabAdapters
    owner: Owner
    now: float
    recorded: Mapping[Key, Recorded] = field(default_factory=dict)
    held: frozenset[str] = frozenset()
    key: bytes = field(default=b"", repr=False)
    faults: tuple[Fault, ...] = ()


def observe_lab(
    live_state: ObservedState,
    desired: Mapping[Key, Desired],
    clusters: Mapping[Key, ClusterResource],
    *,
    partial: bool = False,
) -> dict[Key, Observed]:
    """Observe every desired, recorded or labelled resource. *partial* skips undesired records."""
    recorded = {k: r for k, r in live_state.recorded.items() if not partial or k in desired}
    keys = {*desired, *recorded}
    names = {d.key: d.name for d in desired.values() if d.key.traits.place == "host"}
    names |= {k: r.name for k, r in recorded.items() if k not in names and k.traits.place == "host"}
    calls: list[Callable[[], Mapping[Key, Observed]]] = [
        lambda: live_state.host.observe(live_state.owner, names)
    ]
    if any(key.traits.is_cluster for key in keys):
        calls.append(lambda: _observe_clusters(live_state, clusters, recorded, desired, partial=partial))
    on_disk = [key for key in keys if key.traits.place == "disk"]
    if on_disk:
        calls.append(lambda: live_state.lab.material.observe(live_state.owner, on_disk))
    if any(key.traits.place == "process" for key in keys):
        calls.append(live_state.lab.forwards.observe)
    if linked := [record for key, record in recorded.items() if key.traits.place == "network"]:
        calls.append(lambda: _observe_links(live_state, linked, desired))
    found: dict[Key, Observed] = {}
    for part in _run_concurrently(calls):
        found |= {key: keyed(live, live_state.key) for key, live in part.items()}
    for key in clusters.keys() & desired.keys() & found.keys():
        if has_other_key(found[key], live_state.key):  # replacing it would delete its data
            record = recorded.get(key)
            known = desired[key] if not record or has_other_key(record, live_state.key) else record
            found[key] = replace(found[key], fingerprint=known.fingerprint)
    for key, live in found.items():
        if live.phase is Phase.COMPLETED and key in desired and desired[key].is_server:
            found[key] = replace(live, phase=Phase.FAILED)  # such as redis after an engine restart
    found |= pushed_images(desired, recorded, found)
    for key in filter(is_named_volume, found):
        found[key] = with_retention(found[key], live_state.owner, desired.get(key), recorded.get(key))
    return found


def _observe_clusters(
    live_state: ObservedState,
    wanted: Mapping[Key, ClusterResource],
    recorded: Mapping[Key, Recorded],
    desired: Mapping[Key, Desired],
    *,
    partial: bool,
) -> Mapping[Key, Observed]:
    own = {k: r for k, r in recorded.items() if k.traits.is_cluster}
    found = dict(live_state.lab.clusters.observe(live_state.owner, wanted, own))
    inside = [
        lambda c=cluster: _observe_contents(
            live_state, c, wanted.get(c.key), recorded, desired, partial=partial
        )
        for cluster in tuple(found.values())
        if cluster.owner == live_state.owner
    ]
    for part in _run_concurrently(inside):
        found |= part
    for key, record in recorded.items():
        if record.has_undo and key not in found and key not in desired:  # it outlives its cluster
            found[key] = _from_record(live_state, key, record)
    return found


def _observe_contents(
    live_state: ObservedState,
    cluster: Observed,
    resource: ClusterResource | None,
    recorded: Mapping[Key, Recorded],
    desired: Mapping[Key, Desired],
    *,
    partial: bool,
) -> Mapping[Key, Observed]:
    """Observe one cluster's contents. For a cluster that is not running, trust the records."""
    name = cluster.key.name
    records = {
        k: with_current_fingerprint(r, desired.get(k), live_state.lab, live_state.key)
        for k, r in recorded.items()
        if k.cluster == name and k.kind != "load"
    }
    wanted = {k.name.partition("/")[2]: k for k in desired if k.kind == "load" and k.cluster == name}
    seen: dict[Key, Observed] = {}
    if cluster.phase is Phase.RUNNING:
        records = {k: r for k, r in records.items() if r.id == cluster.id}
        with ThreadPoolExecutor(1) as pool:
            images = pool.submit(_observe_node_images, live_state, resource, wanted)
            lab, held = live_state.lab, live_state.held
            records = dict(check_drift(name, records, desired, lab, held, partial=partial))
        seen |= images.result()
    else:
        loaded = (recorded[key] for key in wanted.values() if key in recorded)
        seen |= {r.key: Observed(r.key, None, None, Phase.PRESENT, id=r.id) for r in loaded if r.id}
    for key, record in records.items():
        seen[key] = _from_record(live_state, key, record)
        if cluster.phase is Phase.RUNNING and key in desired:
            seen[key] = _with_drift(seen[key], desired[key], live_state.lab)
    return seen


def _with_drift(live: Observed, desired: Desired, lab: resource_kind.LabAdapters) -> Observed:
    is_current = live.phase is Phase.PRESENT and live.fingerprint == desired.fingerprint
    kind = catalog.CHECKED_KINDS.get(live.key.kind)
    if kind and is_current and (drift := kind.find_drift(desired, lab)):
        return replace(live, phase=Phase.BROKEN, detail=drift)
    return live


def _observe_links(
    live_state: ObservedState, records: Collection[Recorded], desired: Mapping[Key, Desired]
) -> Mapping[Key, Observed]:
    """Links are known from their records. Only those that are still desired are checked for drift."""
    is_checked = any(record.key in desired for record in records)
    wanted = links.topology(live_state.recorded, live_state.faults)
    drift = live_state.lab.links.drift(wanted) if is_checked else {}
    seen = {}
    for record in records:
        live = _from_record(live_state, record.key, record)
        why = live.detail or drift.get(frozenset(links.ends_of(links.decode(record.settings))))
        seen[record.key] = replace(
            live, phase=Phase.BROKEN if why else Phase.PRESENT, detail=why or record.name
        )
    return seen


def _observe_node_images(
    live_state: ObservedState, cluster: ClusterResource | None, wanted: Mapping[str, Key]
) -> Mapping[Key, Observed]:
    """Return the desired images that are present on every node."""
    if cluster is None or not wanted:
        return {}
    present = live_state.lab.images.on_nodes(cluster, tuple(wanted))
    return {
        wanted[ref]: Observed(wanted[ref], None, None, Phase.PRESENT, id=image)
        for ref, image in present.items()
        if ref in wanted
    }


def _from_record(live_state: ObservedState, key: Key, record: Recorded) -> Observed:
    """Convert a record to an observation. An empty fingerprint marks drift."""
    phase = Phase.PRESENT
    detail = ""
    if record.phase is not RecordPhase.CREATED:
        phase, detail = Phase.BROKEN, "its last apply did not finish"
    elif record.expires_at is not None and record.expires_at <= live_state.now:
        phase, detail = Phase.BROKEN, "it is due for renewal"
    elif record.pending:
        phase, detail = Phase.BROKEN, PENDING
    elif not record.fingerprint:
        phase, detail = Phase.BROKEN, "it was modified outside Forge"
    return Observed(
        key,
        live_state.owner,
        record.fingerprint or None,
        phase,
        id=record.id,
        detail=detail,
        needs_lab=record.has_undo,
    )


def _run_concurrently(
    calls: Collection[Callable[[], Mapping[Key, Observed]]],
) -> Iterator[Mapping[Key, Observed]]:
    """Run the calls concurrently and yield their results. Raises the first error after all have ended."""
    if len(calls) == 1:
        yield from (call() for call in calls)
        return
    if not calls:
        return
    with ThreadPoolExecutor(max_workers=len(calls)) as pool:
        futures = [pool.submit(call) for call in calls]
    errors = [e for f in futures if isinstance(e := f.exception(), ForgeError)]
    if errors:
        raise errors[0]
    yield from (future.result() for future in futures)
