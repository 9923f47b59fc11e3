"""Plan a live update from the records of the previous run, without observing the whole lab again."""

from collections.abc import Mapping
from dataclasses import replace

from forge.app.observed import ObservedState, from_record
from forge.plan.fingerprint import keyed
from forge.plan.readiness.lifetimes import with_exit_judged
from forge.plan.resources import ImageResource
from forge.plan.restarts.live_update import pending_update
from forge.plan.values import Desired, Key, Observed, Phase, RecordPhase
from forge.threads import parallel_map

_WORKERS = 8


def state_without_refresh(live: ObservedState, desired: Mapping[Key, Desired]) -> dict[Key, Observed] | None:
    """Build the lab's observed state from its records, so that a live update can be planned quickly.

    Only the services are really inspected, since an earlier edit may have made them crash. Returns None if
    the lab must be observed in full: it has a fault, a service is missing, no live update is pending, or
    something else has changed too.
    """
    if live.faults or not _has_only_live_updates(live, desired):
        return None
    found = {}
    services = []
    for key in desired.keys() & live.recorded.keys():
        record = live.recorded[key]
        if key.kind == "service":
            services.append(record)
        # Images and image loads get no fingerprint here. With one, the plan would not update them when their
        # source changes.
        elif not desired[key].owned:
            found[key] = Observed(key, None, None, Phase.PRESENT, id=record.id)
        elif key.traits.is_cluster:
            found[key] = replace(from_record(live, key, record), phase=Phase.RUNNING)
        else:
            found[key] = from_record(live, key, record)
    for service in parallel_map(lambda one: live.host.inspect_service(one.key, one.name), services, _WORKERS):
        if service is None:
            return None
        found[service.key] = with_exit_judged(
            keyed(service, live.key), desired[service.key].lifetime, live.recorded[service.key]
        )
    return found


def _has_only_live_updates(live: ObservedState, desired: Mapping[Key, Desired]) -> bool:
    if any(not key.traits.is_storage for key in live.recorded.keys() - desired.keys()):
        return False
    edited = []
    for key, wanted in desired.items():
        record = live.recorded.get(key)
        if record is None:
            if wanted.start:
                return False
        elif record.phase is not RecordPhase.CREATED and key.kind != "step":
            return False
        elif record.fingerprint != wanted.fingerprint:
            edited.append(wanted)
    return bool(edited) and all(_is_live_update(live, wanted) for wanted in edited)


def _is_live_update(live: ObservedState, wanted: Desired) -> bool:
    image = wanted.resource
    if not isinstance(image, ImageResource) or image.build is None or image.build.live is None:
        return False
    history = live.lab.images.history(image.reference)
    update = pending_update(history, image.build.live, live.recorded[wanted.key].id)
    return update is not None and not live.lab.images.has_new_parent(image)
