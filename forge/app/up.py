"""`plan` and `up`: observe, judge, show; then make it so."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from forge import catalog
from forge.app import lab as labs
from forge.app import wish as wishes
from forge.app.act import Actor, Limits, Tools
from forge.app.doors import Doors, Opener
from forge.app.lab import Lab, now
from forge.app.look import Sight, look
from forge.app.recorder import Recorder
from forge.app.restarts import Restarts
from forge.app.wish import Wish
from forge.apply import Work, apply
from forge.errors import ForgeError, UsageError
from forge.kinds.steps import kind as step
from forge.plan.diff import diff
from forge.plan.facts import RuntimeFacts
from forge.plan.faults import Fault, TargetType, faulted_uids, with_fault_causes, with_faults_restored
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.resource_kind import ApplyResult
from forge.plan.order import order
from forge.plan.reports.run import RunOutcome, StepEvent
from forge.plan.resources import ServiceResource
from forge.plan.values import Change, Desired, Key, Observed, Owner, Plan, RecordPhase, Step, Verb
from forge.spec.load import load
from forge.state.model import State
from forge.state.registry import Entry, register

DEFAULT_PARALLEL = 8
"""Actions at once. Most of an action is waiting for an engine; eight keep two cores busy."""


@dataclass(frozen=True, slots=True)
class Listener:
    """Who is told while a use case runs. plan: once, before anything is done."""

    note: Callable[[str], None]
    plan: Callable[[Plan], None]
    event: Callable[[StepEvent], None]


@dataclass(frozen=True, slots=True)
class Prepared:
    """Everything that was looked at for a plan. state: what was recorded, None for a new lab.
    partial: only some of the file's services are meant. opened: what the run goes on with."""

    lab: Lab
    wish: Wish
    host: Host
    opened: wishes.Opened
    state: State | None
    observed: Mapping[Key, Observed]
    plan: Plan
    restarts: Restarts
    partial: bool = False


@dataclass(frozen=True, slots=True)
class Request:
    """only: what to bring up, with what it needs and whatever its autoStart says; () for the whole file."""

    parallel: int = DEFAULT_PARALLEL
    timeout_s: float = 600.0
    only: tuple[Key, ...] = ()
    open_host: labs.HostOpener = labs.open_host
    open_doors: Opener = Doors

    def opened(self, lab: Lab, owner: Owner) -> wishes.Opened:
        """What belongs to a runtime, opened once each."""
        hosts: dict[str, Host] = {}
        doors: dict[str, resource_kind.LabAdapters] = {}

        def host(runtime: str) -> Host:
            if runtime not in hosts:
                hosts[runtime] = self.open_host(runtime, lab.state_dir)
            return hosts[runtime]

        def door(runtime: str) -> resource_kind.LabAdapters:
            if runtime not in doors:
                doors[runtime] = self.open_doors(lab, runtime, owner)
            return doors[runtime]

        return wishes.Opened(host, door)


DEFAULTS = Request()


def plan(lab: Lab, note: Callable[[str], None], request: Request = DEFAULTS) -> Prepared:
    """What `up` would do. Reads only: no lock, no file, nothing made or started."""
    state = lab.store.read()
    prepared = _prepare(lab, state, note, request)
    missing = _unsupported(prepared) or _missing_tool(prepared)
    if missing is not None:
        note(f"warning: {missing.what}: {missing.why}; `up` will refuse to begin")
    _tell_taken_ports(prepared, note)
    return prepared


def _tell_taken_ports(prepared: Prepared, note: Callable[[str], None]) -> None:
    """All that new services would meet: a run ends at the first one, and what waits for it is not tried."""
    new = [s.change.key for s in prepared.plan.steps if s.change.verb is Verb.CREATE]
    services = [r for k in new if isinstance(r := prepared.wish.desired[k].resource, ServiceResource)]
    ports = [(port.bind, port.host) for service in services for port in service.ports]
    for taken in prepared.host.survey(ports).ports if ports else ():
        if prepared.state is None or taken.owner != prepared.state.owner:
            note(f"warning: port {taken.port} is held by {taken.holder}: stop it, or publish another one")


def _unsupported(prepared: Prepared) -> ForgeError | None:
    """Return the error for the first planned resource that the host cannot run."""
    planned = (prepared.wish.desired.get(s.change.key) for s in prepared.plan.steps)
    return next(filter(None, (prepared.host.unsupported(d.resource) for d in planned if d)), None)


def _missing_tool(prepared: Prepared) -> ForgeError | None:
    """The first program that a step of the plan runs and that is not on this machine."""
    spec = prepared.wish.spec
    if not spec.spec.clusters:
        return None
    making = {s.change.key for s in prepared.plan.steps if s.change.verb is not Verb.REMOVE}
    return step.missing_tool(spec, prepared.opened.doors(prepared.wish.runtime).tools.find, making)


def up(lab: Lab, listener: Listener, cancel: Cancel, request: Request = DEFAULTS) -> tuple[Plan, RunOutcome]:
    """Makes the machine what the file says, as far as it can, and records every step.

    Raises ForgeError for what stops the run before it begins (nothing was changed); how each step
    ended is in the outcome. A cancelled run has saved its state.
    """
    name = _name(lab)
    with lab.locked(name, "praxis-forge up", listener.note, cancel.is_set):
        state = lab.store.read_or_new(name)
        prepared = _prepare(lab, state, listener.note, request, pull=cancel)
        listener.plan(prepared.plan)
        if missing := _unsupported(prepared) or _missing_tool(prepared):
            raise missing
        _tell_taken_ports(prepared, listener.note)
        return _run(prepared, listener, cancel, request)


def _name(lab: Lab) -> str:
    """Return the name to lock. A lab that has resources cannot be renamed."""
    state = lab.store.read()
    if state is not None and state.resources:
        return state.owner.environment
    return load(lab.config, environ=os.environ).environment.metadata.name


def _prepare(
    lab: Lab, state: State | None, note: Callable[[str], None], request: Request, pull: Cancel | None = None
) -> Prepared:
    opened = request.opened(lab, state.owner if state is not None else Owner("", ""))
    wish, host = wishes.read(lab, state, opened, note, pull)
    owner = state.owner if state is not None else Owner(wish.environment, "")
    recorded = state.resources if state is not None else {}
    faults = state.faults if state is not None else ()
    wish = _meant(wish, faults, request)
    sight = Sight(host, opened.doors(wish.runtime), owner, now(), recorded, faulted_uids(faults))
    found = look(sight, wish.desired, wish.clusters, partial=bool(request.only))
    observed = _watched(found, wish, request.only)
    restarts = Restarts(lab.state_dir, sight, wish, observed)
    changes = with_fault_causes(
        faults, diff(owner, wish.desired.values(), observed, recorded, restarts.triggers())
    )
    return Prepared(
        lab, wish, host, opened, state, observed, _plan(wish, changes), restarts, partial=bool(request.only)
    )


def _plan(wish: Wish, changes: tuple[Change, ...]) -> Plan:
    kept = tuple(c for c in changes if c.verb is Verb.KEEP)
    return Plan(wish.environment, wish.runtime, order(changes, wish.desired), kept, wish.desired)


def _meant(wish: Wish, faults: tuple[Fault, ...], request: Request) -> Wish:
    """The part of a wish that is asked for, with all faults of it ended."""
    return _only(
        replace(wish, desired=with_faults_restored(faults, wish.desired)) if faults else wish, request.only
    )


def _only(wish: Wish, keys: tuple[Key, ...]) -> Wish:
    """The part of a wish that these need, started whatever their autoStart says."""
    if not keys:
        return wish
    _refuse_unknown(wish, keys)
    reach: set[Key] = set()
    new = set(keys)
    while new - reach:
        reach |= new
        new = {need.key for key in reach for need in wish.desired[key].needs}
    part = {k: replace(d, start=True) for k, d in wish.desired.items() if k in reach}
    return replace(wish, desired=part)


def _refuse_unknown(wish: Wish, keys: tuple[Key, ...]) -> None:
    unknown = sorted(key for key in keys if key not in wish.desired)
    if unknown:
        kind = unknown[0].kind
        known = ", ".join(k.name for k in wish.desired if k.kind == kind) or "none"
        raise UsageError(
            "FG0408",
            f"no {kind} called {', '.join(repr(key.name) for key in unknown if key.kind == kind)}",
            hint=f"{kind}s in the file: {known}",
            changed=False,
        )


def _watched(observed: Mapping[Key, Observed], wish: Wish, only: tuple[Key, ...]) -> Mapping[Key, Observed]:
    """When only some things are meant, the others are none of this run's business."""
    return observed if not only else {k: o for k, o in observed.items() if k in wish.desired}


def _is_no_op(prepared: Prepared) -> bool:
    """Whether the plan is empty and the last run succeeded, so that this run needs no journal entry."""
    state, wish = prepared.state, prepared.wish
    if not prepared.plan.is_empty or state is None or state.last_operation is None:
        return False
    return state.last_operation.outcome == "done" and (state.runtime, state.allocation) == (
        wish.runtime,
        wish.allocation,
    )


def _run(prepared: Prepared, listener: Listener, cancel: Cancel, request: Request) -> tuple[Plan, RunOutcome]:
    """Carries the plan out; gives it with what became known only on the way, once all is done."""
    wish, lab, plan = prepared.wish, prepared.lab, prepared.plan
    state = prepared.state
    if state is None:
        raise ValueError("a run needs a state to write to")
    if not state.generation:
        state = replace(state, kept=lab.store.kept())
    recorder = Recorder(lab.store, state, now)
    no_op = _is_no_op(prepared)
    if not no_op:
        recorder.began("up", wish.runtime, wish.allocation)
    owner = recorder.state.owner
    entry = Entry(owner.environment, owner.environment_id, str(lab.state_dir), str(lab.config), wish.runtime)
    register(entry)
    _settle(recorder, prepared)
    doors = prepared.opened.doors(wish.runtime)
    for cluster in wish.clusters.values():
        doors.clusters.update_images(cluster)
    late = Late(prepared, recorder, doors)
    tools = Tools(prepared.host, doors, late.settle, late.facts, prepared.restarts.is_outdated)
    limits = Limits(timeout_s=request.timeout_s)
    actor = Actor(tools, recorder, wish.desired, prepared.observed, cancel, limits)
    prepared.restarts.begin(plan.steps)

    def act(step: Step, progress: Progress) -> None:
        actor.act(step, progress)
        prepared.restarts.after(step.change.key, recorder.state.resources, progress)

    work = Work(act, actor.await_gate, listener.event, time.monotonic)
    outcome = apply(plan.steps, wish.desired, work, parallel=request.parallel, cancel=cancel)
    _forget_ended(recorder, prepared, outcome)
    if not no_op:
        _end(recorder, outcome)
    return replace(plan, desired=actor.desired), outcome


@dataclass(frozen=True, slots=True)
class Late:
    """What is known only while a run goes on."""

    prepared: Prepared
    recorder: Recorder
    doors: resource_kind.LabAdapters

    def facts(self) -> RuntimeFacts:
        return wishes.known(self.recorder.state, self.doors)

    def settle(self, desired: Desired) -> Desired:
        wish, lab = self.prepared.wish, self.prepared.lab
        context = wishes.context_of(
            lab, wish.spec, wish.runtime, wish.allocation, self.recorder.state, self.doors
        )
        return catalog.settle(wish.spec, context, desired)


def _forget_ended(recorder: Recorder, prepared: Prepared, outcome: RunOutcome) -> None:
    """Services and clusters that run are not held down any more. A workload's fault was forgotten when
    its replicas were there again."""
    for fault in recorder.state.faults:
        wanted = fault.key in prepared.plan.desired
        is_down = fault.key in outcome.failed or fault.key in outcome.skipped
        if fault.target.type is not TargetType.WORKLOAD and wanted and not is_down and not outcome.cancelled:
            recorder.restored(fault)


def _end(recorder: Recorder, outcome: RunOutcome) -> None:
    """Writes how it ended. Where something failed already, a state that cannot be saved is most
    likely the cause, and is among the failures."""
    try:
        recorder.ended("done" if outcome.is_complete else "interrupted" if outcome.cancelled else "failed")
    except ForgeError:
        if outcome.is_complete:
            raise


def _settle(recorder: Recorder, prepared: Prepared) -> None:
    """Brings the record in line with what stands: a run that was killed between making a thing and
    saying so left a record behind the machine, or none."""
    wanted = prepared.wish.desired
    kept = {c.key for c in prepared.plan.kept} | {
        s.change.key for s in prepared.plan.steps if s.change.verb is Verb.WAIT
    }
    for key in kept:
        thing, record = prepared.observed.get(key), recorder.state.resources.get(key)
        if thing is not None and (record is None or record.phase is not RecordPhase.CREATED):
            recorder.created(wanted[key], ApplyResult(thing.id))
    for key in tuple(recorder.state.resources):
        if key not in wanted and key not in prepared.observed and not prepared.partial:
            recorder.removed(key)
