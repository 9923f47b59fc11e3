"""Adjust the desired state for stopped or exited resources, so that a run resumes the lab."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from forge.plan.details import Mark
from forge.plan.diff import diff
from forge.plan.resources import StepResource
from forge.plan.values import Desired, Key, Need, Observed, Owner, Phase, Recorded, Verb


def with_resumed(desired: Mapping[Key, Desired], recorded: Mapping[Key, Recorded]) -> dict[Key, Desired]:
    """Mark the resources that were running before `stop` to be started, even with `autoStart: false`."""
    return {
        key: replace(one, start=True) if key in recorded and recorded[key].resume else one
        for key, one in desired.items()
    }


def with_left_alone(
    desired: Mapping[Key, Desired], observed: Mapping[Key, Observed], keys: Collection[Key]
) -> Mapping[Key, Desired]:
    """Return the desired resources, changed so that the run does not touch the resources in *keys*.

    *keys* are built images and exited services, which stay as they are even if they were edited. The
    dependents of such a service inherit its dependencies.
    """
    if not keys:
        return desired
    exited = {key for key in keys if key.kind == "service"}

    def needs_of(one: Desired) -> Iterator[Need]:
        for need in one.needs:
            if need.key in exited:
                yield from (own for own in needs_of(desired[need.key]) if own.key.kind == "service")
            else:
                yield need

    wanted = {}
    for key, one in desired.items():
        if key in exited:
            found = observed[key].fingerprint if key in observed else None
            as_it_is = replace(one, start=False, fingerprint=found or one.fingerprint)
            wanted[key] = replace(as_it_is, needs=(), watched=(), sources=(), replaces_with=())
        elif key in keys and key in observed:
            wanted[key] = replace(one, in_place=False, start=False)
        else:
            wanted[key] = replace(one, needs=tuple(dict.fromkeys(needs_of(one))))
    return wanted


def without_reruns(
    owner: Owner,
    desired: Mapping[Key, Desired],
    observed: Mapping[Key, Observed],
    recorded: Mapping[Key, Recorded],
) -> Mapping[Key, Desired]:
    """Return the desired resources, changed so that resuming a stopped cluster does not rerun its steps.

    Running a command or upgrading a Helm release again could reset data. Such steps are still checked for
    drift. The steps that wait still wait, and what a node loses when it restarts, such as its routes or a
    sysctl, is set again.
    """
    resumed = {}
    for key, live in observed.items():
        if not key.traits.is_cluster or live.phase is not Phase.STOPPED or key not in recorded:
            continue
        # If only the API is down, a step may be what brings it back.
        if recorded[key].resume or live.mark is not Mark.UNREACHABLE:
            resumed[key] = replace(live, phase=Phase.RUNNING)
    if not resumed:
        return desired
    changes = diff(owner, desired.values(), {**observed, **resumed}, recorded)
    settled = {change.key for change in changes if change.verb is Verb.KEEP}
    return {
        key: replace(one, always_runs=False) if key in settled and _outlasts_a_stop(one) else one
        for key, one in desired.items()
    }


def _outlasts_a_stop(desired: Desired) -> bool:
    if not isinstance(desired.resource, StepResource):
        return False
    leaves = tuple(desired.resource.step.leaves())
    return not (all(one.ONLY_WAITS for one in leaves) or any(one.runs_on_nodes() for one in leaves))
