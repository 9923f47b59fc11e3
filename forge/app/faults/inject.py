"""The `fault` commands: inject, list and restore faults.

Each fault is recorded in the lab's state before it is injected.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import replace

from forge.app.adapters import tool_images
from forge.app.faults import pod_network
from forge.app.faults.kind import FaultKind, FaultRequest, RestoreContext
from forge.app.faults.kinds import KINDS
from forge.app.faults.network import ALL_TRAFFIC, TrafficOptions, refused
from forge.app.faults.restore import end_faults
from forge.app.faults.targets import FaultContext, parse_target, rejection, target_type
from forge.app.journal import Journal
from forge.app.lab import LocatedLab, now, require_running
from forge.app.reconcile.link_sync import LinkSync
from forge.app.run_options import DEFAULTS, RunListener, RunOptions
from forge.app.systems import system_of
from forge.app.timer_process import timer_started
from forge.errors import ForgeError, UsageError
from forge.plan.faults.node_faults import node_faults
from forge.plan.faults.records import (
    Fault,
    FaultMode,
    TargetType,
    matching_faults,
)
from forge.plan.interfaces.clusters import NODE_IS_PAUSED
from forge.plan.interfaces.progress import Cancel
from forge.plan.reports.run import RunOutcome
from forge.plan.values import Key, Observed, Plan
from forge.retry import Deadline


def active_faults(lab: LocatedLab) -> tuple[Fault, ...]:
    """Return the active faults, oldest first."""
    state = lab.store.read()
    return tuple(sorted(state.faults, key=lambda f: f.at)) if state is not None else ()


def missing_modules(lab: LocatedLab, request: RunOptions = DEFAULTS) -> frozenset[str]:
    """Return the kernel modules that network faults need, and that the lab's engine is known to lack."""
    host = request.open_host(lab.state().runtime, lab.state_dir)
    return host.missing_modules(tool_images(lab.load().environment)) or frozenset()


def inject(  # noqa: PLR0913 - the options of every fault command
    lab: LocatedLab,
    names: Sequence[str],
    how: FaultMode,
    listener: RunListener,
    cancel: Cancel,
    *,
    grace_s: float | None = None,
    timeout_s: float = 600.0,
    request: RunOptions = DEFAULTS,
    duration_s: float | None = None,
    traffic: TrafficOptions = ALL_TRAFFIC,
    pod: str = "",
    whole_disk: bool = False,
) -> tuple[Fault, ...]:
    """Inject a fault into each named target and return the faults. All names are validated first.

    With *duration_s*, a background process restores them that long after the last one took effect.
    *grace_s* replaces a stopped service's own grace period.

    Raises UsageError (such as FG0780, FG0781, FG0783, FG0826 or FG0840) or ToolMissing (such as FG0795 or
    FG0825) if the fault is refused, Unhealthy FG0782 or OperationFailed FG0841 if it fails, or LockHeld.
    Faults injected before a failure stay.
    """
    command = f"praxis-forge fault {how}"
    kind = KINDS[how]
    asked = FaultRequest(lab, tuple(dict.fromkeys(names)), traffic, pod, whole_disk)
    _check_settings(kind, asked, duration_s)
    limit = Deadline(cancel, timeout_s)
    with locked_context(lab, command, listener, limit, grace_s, request) as context:
        context.system.require_selected()
        for name in asked.names:
            _require_supported_target_type(kind, context, name)
        why_no_disk_faults = context.system.traits.why_no_disk_faults
        if why_no_disk_faults and kind.acts_on_volumes:
            raise refused(how, why_no_disk_faults, "use a lab, whose volumes Forge creates")
        injections = kind.injections(context, asked)
        faults = context.system.with_container_ids([fault for fault, _ in injections])

        def record(fault: Fault) -> Fault:
            return context.journal.add_fault(replace(fault, until=duration_s and now() + duration_s))

        names = [fault.name for fault in faults]
        with timer_started(lab.config, lab.state_dir, names) if duration_s else nullcontext():
            injected = []
            for fault, (_, act) in zip(faults, injections, strict=True):
                injected.append(record(replace(fault, at=now())))
                act(injected[-1])
            # An injection may have added its findings to the record.
            recorded = {fault.name: fault for fault in context.state.faults}
            injected = [recorded.get(fault.name, fault) for fault in injected]
            context.journal.activity.injected(injected)
            # Injecting can take a while, so the faults are recorded again with a deadline that counts from
            # here.
            return tuple(map(record, injected) if duration_s else injected)


def _check_settings(kind: FaultKind, request: FaultRequest, duration_s: float | None) -> None:
    if duration_s is not None and not 0 < duration_s < math.inf:
        raise refused(kind.mode, "its duration must be above 0")
    traffic = request.traffic
    is_given = {
        "peers": bool(traffic.peers),
        "direction": traffic.direction is not ALL_TRAFFIC.direction,
        "by": bool(traffic.delay_s),
        "jitter": bool(traffic.jitter_s),
        "percent": bool(traffic.loss),
        "pod": bool(request.pod),
        "whole_disk": request.whole_disk,
    }
    for setting, given in is_given.items():
        if given and setting not in kind.settings:
            raise refused(kind.mode, f"it does not take `{setting}`")


def _require_supported_target_type(kind: FaultKind, context: FaultContext, name: str) -> None:
    found = target_type(context, name)
    if found not in kind.targets:
        *first, last = (f"{one}s" for one in kind.targets)
        supported = f"{', '.join(first)} and {last}" if first else last
        others = ", ".join(other.mode for other in KINDS.values() if found in other.targets)
        why = f"`fault {kind.mode}` supports only {supported}"
        if found is TargetType.WORKLOAD and kind.why_no_workloads:
            why += f": {kind.why_no_workloads}"
        what = f"cannot inject `fault {kind.mode}` into {name}"
        raise rejection(what, why, f"the faults of a {found} are: {others}")


def reinstate(
    lab: LocatedLab,
    earlier: Sequence[Fault],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions = DEFAULTS,
) -> None:
    """Restore the earlier settings and deadlines of active faults.

    A nested `with` block can inject the same fault with other settings. This undoes that when the block ends.
    """
    with locked_context(lab, "praxis-forge fault", listener, cancel, 0.0, request) as context:
        active = {(fault.name, fault.at) for fault in context.state.faults}
        wanted = [fault for fault in earlier if (fault.name, fault.at) in active]
        timed = [fault.name for fault in wanted if fault.until is not None]
        with timer_started(lab.config, lab.state_dir, timed) if timed else nullcontext():
            for fault in wanted:
                context.journal.add_fault(fault)
                if fault.pod_traffic:
                    pod_network.apply_again(context, fault)
            if any(fault.traffic for fault in wanted):
                LinkSync(context.journal, context.adapters).apply(())
            context.journal.activity.injected(wanted)


def restore(
    lab: LocatedLab,
    names: Sequence[str],
    listener: RunListener,
    cancel: Cancel,
    *,
    request: RunOptions = DEFAULTS,
) -> tuple[Plan, RunOutcome] | None:
    """End the named faults, or all active ones, and return the restore's plan and outcome.

    Returns None if no name is given and no fault is active. Raises UsageError FG0780 for a name that has no
    active fault.
    """
    held = lab.state().faults
    wanted = tuple(f for name in names for f in _find_faults(held, name)) if names else held
    if not wanted:
        return None
    require_running(lab.state())
    return end_faults(lab, wanted, listener, cancel, request)


def restore_foreign_workloads(context: FaultContext, observed: Mapping[Key, Observed]) -> None:
    """Before `down`, end the faults in clusters that Forge did not create, which outlive the lab.

    A stopped or killed workload that the lab applied is about to be deleted, so it is not scaled up first. If
    a fault cannot be ended, this only prints a warning. For a workload that is scaled to zero, the warning
    gives the former replica count, because the fault's record is about to be deleted. A paused node
    raises OperationFailed FG0796 instead, since the fault can be ended once that node continues.
    """
    state = context.state
    ours = {ref.uid for record in state.resources.values() for ref in record.objects}
    links = LinkSync(context.journal, context.adapters)
    for fault in dict.fromkeys((*node_faults(state.faults), *state.faults)):
        kind = KINDS[fault.mode]
        cluster = observed.get(Key("cluster", fault.target.cluster))
        if cluster is None or not cluster.kept or (fault.uid and fault.uid in ours and kind.ends_processes):
            continue
        try:
            applying = context.apply_context(fault.name)
            kind.restore(fault, RestoreContext(context.journal, links, applying, len(state.faults) > 1))
        except ForgeError as error:
            if error.code == NODE_IS_PAUSED:
                raise
            is_scaled_down = (
                kind.ends_processes and fault.target.type is TargetType.WORKLOAD and not fault.pod
            )
            what = (
                f"scale {fault.name} back to {fault.replicas} replicas" if is_scaled_down else f"end {fault}"
            )
            context.note(f"cannot {what}: {error.why or error.what}")


def _find_faults(held: tuple[Fault, ...], name: str) -> tuple[Fault, ...]:
    found = tuple(f for f in held if f.name == name) or matching_faults(held, parse_target(name))
    if not found:
        there = ", ".join(fault.name for fault in held) or "none"
        raise UsageError(
            "FG0780",
            f"{name!r} has no active fault",
            hint=f"active faults: {there}",
            changed=False,
        )
    return found


@contextmanager
def locked_context(
    lab: LocatedLab,
    command: str,
    listener: RunListener,
    cancel: Cancel,
    grace_s: float | None,
    request: RunOptions,
) -> Iterator[FaultContext]:
    environment = lab.state().owner.environment
    with lab.locked(environment, command, listener.note, cancel.is_set, if_attached=True):
        system = system_of(lab)
        system.refresh()
        state = lab.state()
        require_running(state)
        factories = request.factories(lab, state.owner)
        journal = Journal(lab.store, state, now)
        host, adapters = factories.host(state.runtime), factories.adapters(state.runtime)
        yield FaultContext(journal, host, adapters, listener.note, cancel, grace_s, system)
