"""Compare desired, observed and recorded state, and decide what to change and why.

The observed state is authoritative. The state file adds what labels do not hold, such as an interrupted
operation, a passed health gate, a stop that the user requested, or the inputs of an image's last build.
"""

import posixpath
from collections.abc import Iterable, Mapping, Sequence

from forge.errors import NotOurs, UsageError
from forge.plan.causes import Causes, ChangeCause, Reason, because
from forge.plan.details import Mark
from forge.plan.images.build_inputs import changed_inputs_text
from forge.plan.kinds import TRAITS
from forge.plan.resources import ServiceResource
from forge.plan.restarts.planning import RestartTrigger, with_causes, with_restarts
from forge.plan.services.volumes import CACHE_VOLUMES, declared_size, is_named_volume, is_resized
from forge.plan.values import (
    Change,
    Desired,
    Key,
    Observed,
    Owner,
    Phase,
    Recorded,
    RecordPhase,
    Verb,
)

_KIND_ORDER = tuple(TRAITS)


def diff(
    owner: Owner,
    desired: Iterable[Desired],
    observed: Mapping[Key, Observed],
    recorded: Mapping[Key, Recorded],
    triggers: Sequence[RestartTrigger] = (),
) -> tuple[Change, ...]:
    """Return one change per resource, KEEP included, that turns *observed* into *desired*.

    Apart from images, which have no owner, only resources labelled with this lab's id are changed or removed.
    Raises NotOurs, listing every conflict, if a desired name belongs to another owner, and UsageError if a
    volume's size has changed.
    """
    wanted = {d.key: d for d in desired}
    _reject_foreign(owner, wanted, observed)
    _reject_resized(wanted, observed)
    changes = {key: change_of(d, observed.get(key), recorded.get(key)) for key, d in wanted.items()}
    for key, live in observed.items():
        if live.owner == owner and key not in wanted:
            changes[key] = (
                Change(Verb.KEEP, key, because(Reason.ONLY_DOWN_DELETES))
                if key.traits.is_storage
                else Change(Verb.REMOVE, key, because(Reason.UNDECLARED))
            )
    changes = _skip_deleted_clusters(changes, observed)
    _propagate_replacements(wanted, observed, changes)
    _propagate_updates(wanted, changes)
    # A restart can update the resources that follow the restarted one, and an update can trigger further
    # restarts. So both rules are repeated until nothing changes.
    while (restarted := with_restarts(changes, triggers)) != changes:
        changes = restarted
        _propagate_updates(wanted, changes)
    changes = with_causes(changes, triggers)
    _recheck_health(wanted, observed, changes)
    _note_swapped_volumes(wanted, observed, changes)
    _note_abandoned_volumes(observed, changes)
    return tuple(sorted(changes.values(), key=lambda c: _sort_key(c.key)))


def removal(owner: Owner, observed: Mapping[Key, Observed]) -> tuple[Change, ...]:
    """Return the changes for `down`: remove what this environment owns, except volumes to keep.

    Resources inside a cluster that is deleted get no change of their own, unless they have an undo command.
    """
    mine = [key for key, live in observed.items() if live.owner == owner]
    changes = {
        key: Change(Verb.KEEP, key, because(Reason.DATA_STAYS, observed[key].id))
        if key.traits.is_storage and observed[key].kept
        else Change(Verb.REMOVE, key, because(Reason.DOWN))
        for key in sorted(mine, key=_sort_key)
    }
    return tuple(_skip_deleted_clusters(changes, observed).values())


def _skip_deleted_clusters(changes: dict[Key, Change], observed: Mapping[Key, Observed]) -> dict[Key, Change]:
    """Drop removals inside clusters that are being deleted, except those that run an undo command."""
    deleted = {
        key.name
        for key, change in changes.items()
        if key.traits.is_cluster and _loses_contents(change.verb, observed.get(key))
    }
    left = {}
    for key, change in changes.items():
        if change.verb is not Verb.REMOVE or key.cluster is None:
            left[key] = change
        elif observed[key].needs_lab:
            left[key] = change.also(because(Reason.RUNS_UNDO))
        elif key.cluster not in deleted:
            left[key] = change
    return left


def _loses_contents(verb: Verb, cluster: Observed | None) -> bool:
    """Return True if this action on a cluster destroys its objects, which then need no removal of their own.

    Forge does not delete a cluster with the driver `existing`, so its objects must be removed one by one. The
    exception is one that a step of this lab created, if it is being replaced or does not run.
    """
    if verb not in (Verb.REMOVE, Verb.REPLACE):
        return False
    if cluster is None or not cluster.kept:
        return True
    return cluster.needs_lab and (verb is Verb.REPLACE or cluster.phase is not Phase.RUNNING)


def _sort_key(key: Key) -> tuple[int, Key]:
    order = _KIND_ORDER.index(key.kind) if key.kind in _KIND_ORDER else len(_KIND_ORDER)
    return order, key


def _reject_foreign(owner: Owner, wanted: Mapping[Key, Desired], observed: Mapping[Key, Observed]) -> None:
    foreign = [
        (key, live)
        for key, live in observed.items()
        if key in wanted and not _is_managed(owner, wanted[key], live)
    ]
    if not foreign:
        return
    # `--name` solves the other conflicts but not this one, so its advice comes first.
    foreign.sort(key=lambda pair: not _is_unprefixed_cluster(wanted[pair[0]]))
    key, live = foreign[0]
    rest = [f"{k}: {_describe_owner(t, owner)}" for k, t in foreign[1:]]
    raise NotOurs(
        "FG0417",
        f"cannot manage {key}",
        why=f"{wanted[key].name!r} exists and {_describe_owner(live, owner)}",
        hint=_conflict_hint(wanted[key], live, owner),
        changed=False,
        detail=tuple(rest),
    )


def _is_unprefixed_cluster(wanted: Desired) -> bool:
    return wanted.key.traits.is_cluster and wanted.name == wanted.key.name


def _conflict_hint(wanted: Desired, live: Observed, owner: Owner) -> str:
    if _is_unprefixed_cluster(wanted) and live.owner is None:
        return (
            "Forge leaves that cluster alone; use it with `driver: existing`, "
            f"or delete it yourself with `kind delete cluster --name {wanted.name}`"
        )
    if _is_unprefixed_cluster(wanted):
        return (
            "take that lab down, with `praxis-forge gc` if `praxis-forge ls` shows it as an orphan; to run "
            "copies side by side, make spec.runtime.clusterPrefix and the paths of spec.kubeconfigs inputs"
        )
    is_same_name = live.owner is not None and live.owner.environment == owner.environment
    setting = "spec.runtime.clusterPrefix" if wanted.key.traits.is_cluster else "metadata.name"
    hint = f"run this lab beside it with `--name NAME`, change {setting}, or remove the existing one yourself"
    if is_same_name or (live.owner is None and wanted.key.traits.is_cluster):
        return f"if `praxis-forge ls` shows its lab as an orphan, run `praxis-forge gc`; otherwise {hint}"
    return hint


def _reject_resized(wanted: Mapping[Key, Desired], observed: Mapping[Key, Observed]) -> None:
    for key, live in observed.items():
        if key in wanted and is_resized(live, wanted[key]):
            asked = _describe_size(declared_size(wanted[key]))
            raise UsageError(
                "FG0842",
                f"cannot change the size of {key}",
                why=f"it was created with {_describe_size(live.size)}, and forge.yaml gives it {asked}",
                hint="undo the edit to keep its data, or give the volume a new name to start empty",
                changed=False,
            )


def _describe_size(size: int | None) -> str:
    return f"{size / 2**20:.10g} MiB" if size else "no size"


def _is_managed(owner: Owner, desired: Desired, live: Observed) -> bool:
    return not desired.owned or live.owner == owner


def _describe_owner(live: Observed, owner: Owner) -> str:
    if live.owner is None:
        return "belongs to no environment"
    if live.owner.environment == owner.environment:
        return (
            f"belongs to another environment called {owner.environment!r} "
            f"(id {live.owner.environment_id}; this one is {owner.environment_id or 'new'})"
        )
    return f"belongs to environment {live.owner.environment!r}"


def change_of(desired: Desired, found: Observed | None, recorded: Recorded | None) -> Change:
    """Return the change that one resource needs, without regard to changes of its dependencies."""
    key = desired.key
    if found is None:
        return _missing(desired, recorded)
    if not desired.owned:
        return _unowned(desired, found, recorded)
    if desired.in_place and found.phase is Phase.BROKEN:
        return Change(Verb.UPDATE, key, _drift(found))
    if not desired.fingerprint:
        return Change(Verb.UPDATE, key, because(Reason.VALUES_UNKNOWN))
    if found.fingerprint != desired.fingerprint:
        is_reused = key.traits.is_storage and found.fingerprint is None
        if is_reused:
            return Change(_fix_verb(desired), key, because(Reason.REUSES_DATA))
        return Change(_fix_verb(desired), key, because(Reason.EDITED))
    if recorded is not None and recorded.phase is RecordPhase.REMOVING:
        return Change(_fix_verb(desired), key, because(Reason.REMOVAL_UNFINISHED))
    if found.phase is Phase.BROKEN:
        return Change(Verb.REPLACE, key, _drift(found))
    return _running(desired, found, recorded)


def _unowned(desired: Desired, found: Observed, recorded: Recorded | None) -> Change:
    """Return the change for an image that already exists: KEEP, or UPDATE if the lab must rebuild it."""
    key = desired.key
    if not desired.in_place:
        return Change(Verb.KEEP, key, because(Reason.PRESENT))
    if desired.always_runs:
        return Change(Verb.UPDATE, key, because(Reason.REBUILD_REQUESTED))
    if recorded is None:
        return Change(Verb.UPDATE, key, because(Reason.NEVER_BUILT))
    if recorded.phase is not RecordPhase.CREATED:
        return Change(Verb.UPDATE, key, because(Reason.BUILD_UNFINISHED))
    if recorded.fingerprint != desired.fingerprint:
        return Change(Verb.UPDATE, key, because(Reason.INPUTS_CHANGED, changed_inputs_text(found)))
    if found.phase is Phase.BROKEN:
        return Change(Verb.UPDATE, key, _drift(found))
    return Change(Verb.KEEP, key, because(Reason.PRESENT))


def _drift(broken: Observed) -> Causes:
    if broken.mark is Mark.NONE:
        return because(Reason.CREATION_UNFINISHED)
    return (ChangeCause(Reason.DRIFT, detail=broken.detail),)


def _fix_verb(desired: Desired) -> Verb:
    return Verb.UPDATE if desired.in_place else Verb.REPLACE


def _missing(desired: Desired, recorded: Recorded | None) -> Change:
    if not desired.start:
        return Change(Verb.KEEP, desired.key, because(Reason.NO_AUTO_START))
    if recorded is not None and recorded.phase is RecordPhase.CREATED and desired.owned:
        return Change(Verb.CREATE, desired.key, because(Reason.LOST))
    return Change(Verb.CREATE, desired.key, because(Reason.NOT_FOUND))


def _running(desired: Desired, found: Observed, recorded: Recorded | None) -> Change:
    """Return the change for an existing resource with an unchanged configuration: KEEP, START or WAIT."""
    key = desired.key
    match found.phase:
        case Phase.PRESENT:
            return Change(Verb.KEEP, key, because(Reason.PRESENT))
        case Phase.COMPLETED if recorded is not None and recorded.resume:
            return Change(Verb.START, key, because(Reason.LAB_RESTARTS))
        case Phase.COMPLETED if found.mark is Mark.EXITED:
            return Change(Verb.KEEP, key, because(Reason.EXITED))
        case Phase.COMPLETED:
            return Change(Verb.KEEP, key, because(Reason.COMPLETED))
        case Phase.FAILED if found.mark is Mark.REPEAT_FAILED:
            return Change(Verb.KEEP, key, because(Reason.REPEAT_FAILED))
        case Phase.STOPPED | Phase.FAILED if not desired.start:
            return Change(Verb.KEEP, key, because(Reason.NO_AUTO_START))
        case Phase.STOPPED if found.mark is Mark.UNREACHABLE:
            return Change(Verb.START, key, because(Reason.UNREACHABLE))
        case Phase.STOPPED:
            return Change(Verb.START, key, because(Reason.STOPPED))
        case Phase.FAILED:
            return Change(Verb.START, key, because(Reason.FAILED, found.exit_code))
        case Phase.STARTING if desired.start:
            return Change(Verb.WAIT, key, because(Reason.KEEPS_EXITING))
        case _:
            if desired.gated and not (recorded is not None and recorded.ready):
                return Change(Verb.WAIT, key, because(Reason.NEVER_HEALTHY))
            if desired.gated and recorded is not None and (found.started_at or 0.0) > recorded.at > 0.0:
                return Change(Verb.WAIT, key, because(Reason.RESTARTED))
            return Change(Verb.KEEP, key, because(Reason.RUNNING))


def _propagate_replacements(
    wanted: Mapping[Key, Desired], observed: Mapping[Key, Observed], changes: dict[Key, Change]
) -> None:
    """Recreate the resources attached to a replaced network or contained in a replaced cluster."""
    for key, desired in wanted.items():
        for base in desired.replaces_with:
            forced = base in changes and changes[base].verb in (Verb.REPLACE, Verb.CREATE)
            if forced and key in observed and changes[key].verb not in (Verb.REPLACE, Verb.CREATE):
                reason = Reason.BASE_REPLACED if changes[base].verb is Verb.REPLACE else Reason.BASE_RECREATED
                verb = Verb.CREATE if key.cluster is not None else Verb.REPLACE
                changes[key] = Change(verb, key, because(reason, base))


def _propagate_updates(wanted: Mapping[Key, Desired], changes: dict[Key, Change]) -> None:
    """Change a KEEP or WAIT in *changes* to an UPDATE if a resource in its `Desired.follows` changes.

    This repeats until every indirect dependent is covered. Only a creation, start, update or replacement
    counts as a change, and a service with `autoStart: false` is left alone.
    """
    waiting = True
    while waiting:
        waiting = False
        for key, desired in wanted.items():
            if changes[key].verb not in (Verb.KEEP, Verb.WAIT) or not desired.start:
                continue
            base = next((b for b in desired.follows if _is_changing(changes.get(b))), None)
            if base is not None:
                changes[key] = Change(Verb.UPDATE, key, because(Reason.DEPENDENCY_CHANGES, base))
                waiting = True


def _recheck_health(
    wanted: Mapping[Key, Desired], observed: Mapping[Key, Observed], changes: dict[Key, Change]
) -> None:
    """Plan a new health check for unchanged running resources that depend on a cluster which changes.

    The cluster may be created, started, updated or replaced, and the dependency may be indirect. Only
    resources that `up` waits for are checked.
    """
    dependents: dict[Key, list[Key]] = {}
    for key, desired in wanted.items():
        for need in desired.needs:
            dependents.setdefault(need.key, []).append(key)
    queue = [(key, key) for key in wanted if key.traits.is_cluster and _is_changing(changes[key])]
    while queue:
        key, cluster = queue.pop()
        queue += [(dependent, cluster) for dependent in dependents.pop(key, ())]
        is_running = key in observed and observed[key].phase is Phase.RUNNING
        if wanted[key].gated and is_running and changes[key].verb is Verb.KEEP:
            changes[key] = Change(Verb.WAIT, key, because(Reason.CLUSTER_STARTS, cluster))


def _note_swapped_volumes(
    wanted: Mapping[Key, Desired], observed: Mapping[Key, Observed], changes: dict[Key, Change]
) -> None:
    """Add a note to the plan when a service gets another volume at a path, and so will not see its data."""
    named = {live.id for key, live in observed.items() if is_named_volume(key)}
    for key, desired in wanted.items():
        if isinstance(desired.resource, ServiceResource) and key in observed:
            sources = {posixpath.normpath(mount.target): mount.source for mount in desired.resource.mounts}
            for target, old in observed[key].volumes.items():
                if old not in sources.values() and (target in sources or old in named):
                    changes[key] = changes[key].also(because(Reason.VOLUME_SWAPPED, target, old))


def _note_abandoned_volumes(observed: Mapping[Key, Observed], changes: dict[Key, Change]) -> None:
    """Add a note to a service's removal in the plan if it leaves data behind in an anonymous volume.

    The removal may really be a rename, and the service would start without that data under its new name.
    """
    lasting = {live.id for key, live in observed.items() if is_named_volume(key) or live.kept}
    for key in [key for key, change in changes.items() if change.verb is Verb.REMOVE]:
        for target, volume in observed[key].volumes.items():
            if volume not in lasting and not volume.startswith(CACHE_VOLUMES):
                changes[key] = changes[key].also(because(Reason.VOLUME_ABANDONED, target, volume))


def _is_changing(change: Change | None) -> bool:
    return change is not None and change.verb in (Verb.CREATE, Verb.START, Verb.UPDATE, Verb.REPLACE)
