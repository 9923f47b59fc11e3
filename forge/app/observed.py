"""Observe a lab's live resources: on the host, in its clusters and on disk.

We find in-cluster resources through the records in Forge's state file. One is up to date while its cluster's
id matches the record and none of its objects has drifted.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import field, replace

from forge import catalog
from forge.errors import ForgeError
from forge.plan.details import NO_DETAIL, Detail, Mark, reported
from forge.plan.faults import links
from forge.plan.faults.records import Fault, TargetType
from forge.plan.fingerprint import has_other_key, keyed
from forge.plan.images.pushes import pushed_images
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.host import Host
from forge.plan.readiness.lifetimes import with_exit_judged
from forge.plan.resources import ClusterResource, ImageResource
from forge.plan.runtimes import traits_of
from forge.plan.services.volumes import is_named_volume, with_retention
from forge.plan.values import Desired, Key, Observed, Owner, Phase, Recorded, RecordPhase
from forge.state.model import State
from forge.threads import IMPORT_LOCK, in_background
from praxis_frozen import Frozen


class ObservedState(Frozen):
    """The adapters and records with which `observe_lab` observes one lab's live resources.

    Attributes:
        now: The current time in Unix seconds, for expiry checks.
        held: The UIDs of workloads that a fault has stopped; their replica count is not drift.
        key: The lab's secret key, with which its fingerprints are hashed.
        faults: The active faults; what they do to a link is not drift.
    """

    host: Host
    lab: resource_kind.LabAdapters
    owner: Owner
    now: float
    recorded: Mapping[Key, Recorded] = field(default_factory=dict)
    held: frozenset[str] = frozenset()
    key: bytes = field(default=b"", repr=False)
    faults: tuple[Fault, ...] = ()


class EarlyObservation:
    """An observation of the host's resources that runs in the background while forge.yaml is loaded.

    It looks up the resources that the state records. If forge.yaml turns out to name others, `observe`
    queries the host again.
    """

    def __init__(self, host: Host, owner: Owner, recorded: Mapping[Key, Recorded]) -> None:
        self._host = host
        self._question = (owner, _host_names({}, recorded))
        self._answer = in_background(lambda: host.observe(*self._question))

    def observe(self, owner: Owner, wanted: Mapping[Key, str]) -> Mapping[Key, Observed]:
        found = self._answer.result()
        return found if (owner, wanted) == self._question else self._host.observe(owner, wanted)


def begin_observing(state: State | None, open_host: Callable[[str], Host]) -> EarlyObservation | None:
    """Start observing a lab's resources on Docker or Podman in the background, as engine calls are slow.

    Returns None if the lab has no resources yet, or uses the embedded runtime.
    """
    if state is None or not state.resources or not state.runtime or not traits_of(state.runtime).runs_images:
        return None
    return EarlyObservation(open_host(state.runtime), state.owner, state.resources)


def observe_lab(
    live_state: ObservedState,
    desired: Mapping[Key, Desired],
    clusters: Mapping[Key, ClusterResource],
    *,
    partial: bool = False,
    trust_builds: bool = False,
    early: EarlyObservation | None = None,
) -> dict[Key, Observed]:
    """Return the live state of each resource that the lab wants, has recorded, or owns by its labels.

    With *partial*, recorded resources that are not in *desired* are skipped. With *trust_builds*, an existing
    image is accepted without checking that this lab built it from its present parent images.

    The adapters' raw facts are then completed for the planner. Fingerprints are hashed with the lab's secret
    key, as the desired ones are. A server that has exited counts as failed, even with code 0. Images in a
    registry are taken from their records, and each named volume is marked with whether `down` keeps it. A
    cluster does not count as changed only because its fingerprint was made with a key that has been lost.
    """
    recorded = {k: r for k, r in live_state.recorded.items() if not partial or k in desired}
    found: dict[Key, Observed] = {}
    for part in _run_concurrently(_readers(live_state, desired, recorded, clusters, early, partial=partial)):
        for key, live in part.items():
            found[key] = keyed(live, live_state.key)
            if key in desired:
                found[key] = with_exit_judged(found[key], desired[key].lifetime, recorded.get(key))
    for key in clusters.keys() & desired.keys() & found.keys():
        found[key] = _with_comparable_fingerprint(found[key], desired[key], recorded.get(key), live_state.key)
    for key in desired.keys() & recorded.keys() & found.keys():
        image = desired[key].resource
        if isinstance(image, ImageResource) and image.build is not None and not trust_builds:
            found[key] = _with_build_checked(found[key], image, recorded[key], live_state.lab)
            if recorded[key].fingerprint != desired[key].fingerprint:
                changed = tuple(live_state.lab.images.changed_inputs(image))
                found[key] = replace(found[key], changed_inputs=changed)
    found |= pushed_images(desired, recorded, found)
    for key in filter(is_named_volume, found):
        found[key] = with_retention(found[key], live_state.owner, desired.get(key), recorded.get(key))
    return found


def _readers(
    live_state: ObservedState,
    desired: Mapping[Key, Desired],
    recorded: Mapping[Key, Recorded],
    clusters: Mapping[Key, ClusterResource],
    early: EarlyObservation | None,
    *,
    partial: bool,
) -> list[Callable[[], Mapping[Key, Observed]]]:
    """Return one function for each place where the lab has resources, which observes the resources there.

    The places are the host, the clusters, the disk, the port forwards and the network links.
    """
    keys = {*desired, *recorded}
    calls: list[Callable[[], Mapping[Key, Observed]]] = [
        lambda: (early or live_state.host).observe(live_state.owner, _host_names(desired, recorded))
    ]
    if any(key.traits.is_cluster for key in keys):
        calls.append(lambda: _observe_clusters(live_state, clusters, recorded, desired, partial=partial))
    on_disk = [key for key in keys if key.traits.place == "disk"]
    if on_disk:
        calls.append(lambda: live_state.lab.material.observe(live_state.owner, on_disk))
    if any(key.traits.place == "process" for key in keys):
        calls.append(live_state.lab.forwards.observe)
    linked = [record for key, record in recorded.items() if key.traits.place == "network"]
    if linked:
        calls.append(lambda: _observe_links(live_state, linked, desired))
    return calls


def _host_names(desired: Mapping[Key, Desired], recorded: Mapping[Key, Recorded]) -> dict[Key, str]:
    names = {d.key: d.name for d in desired.values() if d.key.traits.place == "host"}
    names |= {k: r.name for k, r in recorded.items() if k not in names and k.traits.place == "host"}
    return names


def _with_build_checked(
    live: Observed, image: ImageResource, record: Recorded, lab: resource_kind.LabAdapters
) -> Observed:
    """Return a built image's observation, marked as broken if the image needs a rebuild.

    This covers two reasons that the fingerprint cannot show: the tag names an image that this lab did not
    build, or a parent image has changed.
    """
    if record.phase is RecordPhase.CREATED and record.id not in ("", live.id):
        return live.broken(Detail(Mark.TAG_TAKEN))
    if lab.images.has_new_parent(image):
        return live.broken(Detail(Mark.PARENT_CHANGED))
    return live


def _with_comparable_fingerprint(
    cluster: Observed, desired: Desired, record: Recorded | None, lab_key: bytes
) -> Observed:
    """Replace a cluster's fingerprint if it was made with a lab key that has since been lost.

    It could never match, so the plan would recreate the cluster and delete its data. Use the recorded
    fingerprint if that is comparable. Otherwise take the cluster to be as desired.
    """
    if not has_other_key(cluster, lab_key):
        return cluster
    if record is None or has_other_key(record, lab_key):
        return replace(cluster, fingerprint=desired.fingerprint)
    return replace(cluster, fingerprint=record.fingerprint)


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
        # A step with an undo command may have made something outside its cluster. It must still be undone
        # when the cluster is gone.
        if record.has_undo and key not in found and key not in desired:
            found[key] = from_record(live_state, key, record)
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
    """Observe the steps, loaded images and other resources inside one cluster, and check them for drift.

    If the cluster is not running, the result is built from the lab's records alone.
    """
    with IMPORT_LOCK:
        from forge.stack.changes.moved_captures import moved_captures
        from forge.stack.changes.step_drift import check_drift

    name = cluster.key.name
    records = {key: record for key, record in recorded.items() if key.cluster == name and key.kind != "load"}
    # A `load` puts an image on the cluster's nodes, and is named CLUSTER/IMAGE.
    loads_by_image = {k.name.partition("/")[2]: k for k in desired if k.kind == "load" and k.cluster == name}

    if cluster.phase is not Phase.RUNNING:
        seen = _recorded_loads(loads_by_image.values(), recorded)
        for key, record in records.items():
            seen[key] = from_record(live_state, key, record)
        return seen

    # A record with another id is from an earlier cluster of this name.
    current = {key: record for key, record in records.items() if record.id == cluster.id}
    # `check_drift` returns the records, with an empty fingerprint for each whose objects have changed.
    changed: dict[Key, Detail] = {}
    images = in_background(lambda: _observe_node_images(live_state, resource, loads_by_image))
    checked = dict(
        check_drift(
            name,
            current,
            desired,
            live_state.lab,
            live_state.held,
            partial=partial,
            all_records=recorded.values(),
            on_change=changed.__setitem__,
        )
    )
    seen = dict(images.result())
    for key, record in checked.items():
        seen[key] = from_record(live_state, key, record, changed.get(key))
        if key in desired:
            seen[key] = _with_drift(seen[key], desired[key], live_state.lab)
    if not any(_affects(fault, name) for fault in live_state.faults):
        for key, moved in moved_captures(name, checked, desired, live_state.lab).items():
            seen[key] = replace(seen[key], moved_captures=moved)
    return seen


def _affects(fault: Fault, cluster: str) -> bool:
    target = fault.target
    return target.cluster == cluster or (target.type is TargetType.CLUSTER and target.name == cluster)


def _recorded_loads(loads: Iterable[Key], recorded: Mapping[Key, Recorded]) -> dict[Key, Observed]:
    seen = {}
    for key in loads:
        if key in recorded and recorded[key].id:
            seen[key] = Observed(key, None, None, Phase.PRESENT, id=recorded[key].id)
    return seen


def _with_drift(live: Observed, desired: Desired, lab: resource_kind.LabAdapters) -> Observed:
    """Mark an otherwise up-to-date resource as broken if its kind's own check finds drift."""
    is_current = live.phase is Phase.PRESENT and live.fingerprint == desired.fingerprint
    kind: object = catalog.KINDS.get(live.key.kind)
    if (
        is_current
        and isinstance(kind, resource_kind.CheckedKind)
        and (drift := kind.find_drift(desired, lab))
    ):
        return live.broken(reported(drift))
    return live


def _observe_links(
    live_state: ObservedState, records: Collection[Recorded], desired: Mapping[Key, Desired]
) -> Mapping[Key, Observed]:
    """Observe the links from their records, and check them for drift if any of them is still desired."""
    is_checked = any(record.key in desired for record in records)
    wanted = links.topology(live_state.recorded, live_state.faults)
    drift = live_state.lab.links.drift(wanted) if is_checked else {}
    seen = {}
    for record in records:
        live = from_record(live_state, record.key, record)
        why = drift.get(frozenset(links.ends_of(links.decode(record.settings))))
        if live.phase is Phase.PRESENT:
            live = live.broken(reported(why)) if why else replace(live, detail=reported(record.name))
        seen[record.key] = live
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


def from_record(
    live_state: ObservedState, key: Key, record: Recorded, drift: Detail | None = None
) -> Observed:
    """Return the observed state of a resource that is known only from its record, such as a step.

    The resource is broken if its last apply did not finish, if it has expired or is pending, or if the
    record's fingerprint is empty, which marks drift. *drift* is its cause, if that is known.
    """
    detail = NO_DETAIL
    if record.phase is not RecordPhase.CREATED:
        detail = Detail(Mark.APPLY_UNFINISHED)
    elif record.expires_at is not None and record.expires_at <= live_state.now:
        detail = Detail(Mark.RENEWAL_DUE)
    elif record.pending:
        detail = Detail(Mark.PENDING)
    elif not record.fingerprint:
        detail = drift or Detail(Mark.MODIFIED)
    return Observed(
        key,
        live_state.owner,
        record.fingerprint or None,
        Phase.PRESENT if detail.mark is Mark.NONE else Phase.BROKEN,
        id=record.id,
        detail=detail,
        needs_lab=record.has_undo,
    )


def _run_concurrently(
    calls: Collection[Callable[[], Mapping[Key, Observed]]],
) -> Iterator[Mapping[Key, Observed]]:
    """Run the calls concurrently and yield their results.

    If some fail, wait for all, and raise a ForgeError in preference to any other error.
    """
    if len(calls) == 1:
        yield from (call() for call in calls)
        return
    if not calls:
        return
    # A pool would join its threads at exit, so a hung engine would outlast Ctrl-C.
    futures = [in_background(call) for call in calls]
    errors = [e for f in futures if isinstance(e := f.exception(), ForgeError)]
    if errors:
        raise errors[0]
    yield from (future.result() for future in futures)
