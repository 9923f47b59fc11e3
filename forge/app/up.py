"""`plan` and `up`: compare the desired and observed state, then apply the changes."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from forge import catalog
from forge.app import lab as labs
from forge.app.adapters import Adapters, AdaptersFactory
from forge.app.lab import Lab, now
from forge.app.reconcile.changes import plan_changes
from forge.app.reconcile.desired import (
    DesiredState,
    RuntimeFactories,
    load_desired_state,
    plan_context,
    runtime_facts,
)
from forge.app.reconcile.executor import ActionLimits, Executor, ExecutorContext
from forge.app.reconcile.journal import Journal
from forge.app.reconcile.masking import masked
from forge.app.reconcile.observed import ObservedState, observe_lab
from forge.app.reconcile.preflight import preflight
from forge.app.reconcile.restarts import RestartTracker
from forge.errors import ForgeError, UsageError
from forge.plan.facts import RuntimeFacts
from forge.plan.faults import KIND as FAULT
from forge.plan.faults import Fault, faulted_uids, with_fault_causes, with_faults_restored
from forge.plan.fingerprint import has_other_key
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.resource_kind import ApplyResult
from forge.plan.order import order
from forge.plan.reports.run import ActionEvent, RunOutcome
from forge.plan.resources import ServiceResource
from forge.plan.values import Action, Change, Desired, Key, Observed, Owner, Plan, RecordPhase, Verb
from forge.scheduler import SchedulerCallbacks, apply
from forge.stack import kind as step
from forge.state.model import State
from forge.state.registry import RegistryEntry, register

DEFAULT_PARALLEL = 8
"""Concurrent actions. They mostly wait for the engine, so eight keep two cores busy."""


@dataclass(frozen=True, slots=True)
class RunListener:
    """Progress callbacks for a command. `plan` is called once, before any change."""

    note: Callable[[str], None]
    plan: Callable[[Plan], None]
    event: Callable[[ActionEvent], None]


@dataclass(frozen=True, slots=True)
class PreparedPlan:
    """A plan with the inputs it was computed from.

    `state` is None for a new lab. `partial` means that only selected resources were planned. `forced` steps
    run even if their fingerprint is unchanged.
    """

    lab: Lab
    desired_state: DesiredState
    host: Host
    factories: RuntimeFactories
    state: State | None
    observed: Mapping[Key, Observed]
    plan: Plan
    restarts: RestartTracker
    partial: bool = False
    forced: frozenset[Key] = frozenset()


@dataclass(frozen=True, slots=True)
class RunOptions:
    """Settings of a run. `only` limits it to these resources and their dependencies, ignoring autoStart."""

    parallel: int = DEFAULT_PARALLEL
    timeout_s: float = 600.0
    only: tuple[Key, ...] = ()
    open_host: labs.HostFactory = labs.open_host
    open_adapters: AdaptersFactory = Adapters
    replace: tuple[str, ...] = ()

    def factories(self, lab: Lab, owner: Owner) -> RuntimeFactories:
        """Return factories that open each runtime's host and adapters once."""
        hosts: dict[str, Host] = {}
        adapters: dict[str, resource_kind.LabAdapters] = {}

        def host(runtime: str) -> Host:
            if runtime not in hosts:
                hosts[runtime] = self.open_host(runtime, lab.state_dir)
            return hosts[runtime]

        def lab_adapters(runtime: str) -> resource_kind.LabAdapters:
            if runtime not in adapters:
                adapters[runtime] = self.open_adapters(lab, runtime, owner)
            return adapters[runtime]

        return RuntimeFactories(host, lab_adapters)


DEFAULTS = RunOptions()


def plan(lab: Lab, note: Callable[[str], None], request: RunOptions = DEFAULTS) -> PreparedPlan:
    """Compute what `up` would do, without locking or changing anything."""
    state = lab.store.read()
    prepared = _prepare(lab, state, note, request)
    missing = _unsupported(prepared) or _missing_tool(prepared)
    if missing is not None:
        note(f"warning: {missing.what}: {missing.why}; `up` will refuse to start")
    _preflight(prepared, note)
    return prepared


def _preflight(prepared: PreparedPlan, note: Callable[[str], None]) -> None:
    spec, adapters = prepared.desired_state.spec, prepared.factories.adapters(prepared.plan.runtime)
    for warning in preflight(spec, prepared.plan, prepared.observed, prepared.state, adapters):
        note(f"warning: {warning}")
    _warn_about_ports(prepared, note)


def _warn_about_ports(prepared: PreparedPlan, note: Callable[[str], None]) -> None:
    """Warn about every host port conflict now, because `up` stops at the first."""
    new = [a.change.key for a in prepared.plan.actions if a.change.verb is Verb.CREATE]
    services = [
        r for k in new if isinstance(r := prepared.desired_state.resources[k].resource, ServiceResource)
    ]
    ports = [(port.bind, port.host) for service in services for port in service.tcp_ports]
    for taken in prepared.host.survey(ports).ports if ports else ():
        if prepared.state is None or taken.owner != prepared.state.owner:
            note(f"warning: port {taken.port} is held by {taken.holder}: stop it, or publish another one")


def _unsupported(prepared: PreparedPlan) -> ForgeError | None:
    """Return the error for the first planned resource that the host cannot run."""
    planned = (prepared.desired_state.resources.get(a.change.key) for a in prepared.plan.actions)
    return next(filter(None, (prepared.host.unsupported(d.resource) for d in planned if d)), None)


def _missing_tool(prepared: PreparedPlan) -> ForgeError | None:
    """Return an error for the first program that a planned step needs and PATH lacks."""
    spec = prepared.desired_state.spec
    if not spec.spec.clusters:
        return None
    making = {a.change.key for a in prepared.plan.actions if a.change.verb is not Verb.REMOVE}
    return step.missing_tool(
        spec, prepared.factories.adapters(prepared.desired_state.runtime).tools.find, making
    )


def up(
    lab: Lab, listener: RunListener, cancel: Cancel, request: RunOptions = DEFAULTS
) -> tuple[Plan, RunOutcome]:
    """Create or update the lab, journaling every action.

    Raises ForgeError only before the first change; failed actions are in the outcome. A cancelled run saves
    its state.
    """
    name = _lock_name(lab)
    with lab.locked(name, "praxis-forge up", listener.note, cancel.is_set):
        state = lab.store.read_or_new(name)
        prepared = _prepare(lab, state, listener.note, request, pull=cancel)
        listener.plan(prepared.plan)
        if missing := _unsupported(prepared) or _missing_tool(prepared):
            raise missing
        _preflight(prepared, listener.note)
        return _run(prepared, listener, cancel, request)


def _lock_name(lab: Lab) -> str:
    """Return the name to lock. A lab that has resources cannot be renamed."""
    state = lab.store.read()
    if state is not None and state.resources:
        return state.owner.environment
    return lab.load().environment.metadata.name


def _prepare(
    lab: Lab,
    state: State | None,
    note: Callable[[str], None],
    request: RunOptions,
    pull: Cancel | None = None,
) -> PreparedPlan:
    factories = request.factories(lab, state.owner if state is not None else Owner("", ""))
    desired_state, host = load_desired_state(lab, state, factories, note, pull)
    owner = state.owner if state is not None else Owner(desired_state.environment, "")
    recorded = state.resources if state is not None else {}
    faults = state.faults if state is not None else ()
    key = state.key if state is not None else b""
    if any(has_other_key(record, key) for record in recorded.values()):
        note(
            f"warning: the key in {lab.store.key_path} was lost, so `up` replaces services and reruns steps; "
            "volumes and clusters stay, even if their settings changed meanwhile"
        )
    desired_state = _requested_state(desired_state, faults, request)
    live_state = ObservedState(
        host, factories.adapters(desired_state.runtime), owner, now(), recorded, faulted_uids(faults), key
    )
    found = observe_lab(
        live_state, desired_state.resources, desired_state.clusters, partial=bool(request.only)
    )
    observed = _selected_observations(found, desired_state, request.only)
    restarts = RestartTracker(lab.state_dir, live_state, desired_state, observed)
    changes, forced = plan_changes(
        live_state, desired_state.resources, observed, restarts.triggers(), request.replace
    )
    return PreparedPlan(
        lab,
        desired_state,
        host,
        factories,
        state,
        observed,
        _plan(desired_state, with_fault_causes(faults, changes)),
        restarts,
        partial=bool(request.only),
        forced=forced,
    )


def _plan(desired_state: DesiredState, changes: tuple[Change, ...]) -> Plan:
    kept = tuple(c for c in changes if c.verb is Verb.KEEP)
    return Plan(
        desired_state.environment,
        desired_state.runtime,
        order(changes, desired_state.resources),
        kept,
        desired_state.resources,
    )


def _requested_state(
    desired_state: DesiredState, faults: tuple[Fault, ...], request: RunOptions
) -> DesiredState:
    """Add the restoration of active faults, then narrow to the requested resources."""
    return _select(
        replace(desired_state, resources=with_faults_restored(faults, desired_state.resources))
        if faults
        else desired_state,
        request.only,
    )


def _select(desired_state: DesiredState, keys: tuple[Key, ...]) -> DesiredState:
    """Narrow the desired state to *keys* and their dependencies, ignoring autoStart."""
    if not keys:
        return desired_state
    _refuse_unknown(desired_state, keys)
    reach: set[Key] = set()
    new = set(keys)
    while new - reach:
        reach |= new
        new = {need.key for key in reach for need in desired_state.resources[key].needs}
    part = {k: replace(d, start=True) for k, d in desired_state.resources.items() if k in reach}
    return replace(desired_state, resources=part)


def _refuse_unknown(desired_state: DesiredState, keys: tuple[Key, ...]) -> None:
    unknown = sorted(key for key in keys if key not in desired_state.resources)
    if unknown:
        kind = unknown[0].kind
        known = ", ".join(k.name for k in desired_state.resources if k.kind == kind) or "none"
        raise UsageError(
            "FG0408",
            f"no {kind} called {', '.join(repr(key.name) for key in unknown if key.kind == kind)}",
            hint=f"{kind}s in the file: {known}",
            changed=False,
        )


def _selected_observations(
    observed: Mapping[Key, Observed], desired_state: DesiredState, only: tuple[Key, ...]
) -> Mapping[Key, Observed]:
    """In a partial run, hide unselected resources so that the plan does not remove them."""
    return observed if not only else {k: o for k, o in observed.items() if k in desired_state.resources}


def _is_no_op(prepared: PreparedPlan) -> bool:
    """Whether the plan is empty and the last run succeeded, so that this run needs no journal entry."""
    state, desired_state = prepared.state, prepared.desired_state
    if not prepared.plan.is_empty or state is None or state.last_operation is None:
        return False
    if not prepared.lab.store.key_path.exists():  # an earlier release's state, with plain hashes
        return False
    return state.last_operation.outcome == "done" and (state.runtime, state.allocation) == (
        desired_state.runtime,
        desired_state.allocation,
    )


def _run(
    prepared: PreparedPlan, listener: RunListener, cancel: Cancel, request: RunOptions
) -> tuple[Plan, RunOutcome]:
    """Apply the plan; return it with late values resolved, and the outcome."""
    desired_state, lab, plan = prepared.desired_state, prepared.lab, prepared.plan
    state = prepared.state
    if state is None:
        raise ValueError("a run needs a state to write to")
    if not state.generation:
        state = replace(state, kept=lab.store.kept())
    journal = Journal(lab.store, state, now)
    no_op = _is_no_op(prepared)
    if not no_op:
        journal.begin_operation("up", desired_state.runtime, desired_state.allocation)
    owner = journal.state.owner
    entry = RegistryEntry(
        owner.environment, owner.environment_id, str(lab.state_dir), str(lab.config), desired_state.runtime
    )
    register(entry)
    lab.save_overrides()
    _repair_records(journal, prepared)
    adapters = prepared.factories.adapters(desired_state.runtime)
    for cluster in desired_state.clusters.values():
        adapters.clusters.update_images(cluster)
    late = LateValues(prepared, journal, adapters)
    tools = ExecutorContext(
        prepared.host,
        adapters,
        late.resolve,
        late.facts,
        prepared.restarts.is_outdated,
        prepared.forced,
        prepared.partial,
    )
    limits = ActionLimits(timeout_s=request.timeout_s)
    executor = Executor(tools, journal, desired_state.resources, prepared.observed, cancel, limits)
    executor.begin(plan.actions)
    prepared.restarts.begin(plan.actions)

    def act(action: Action, progress: Progress) -> None:
        executor.act(action, progress)
        prepared.restarts.after(action.change.key, journal.state.resources, progress)

    work = SchedulerCallbacks(act, executor.await_gate, listener.event, time.monotonic)
    work = masked(work, desired_state.loaded, plan.desired, journal)
    outcome = apply(plan.actions, desired_state.resources, work, parallel=request.parallel, cancel=cancel)
    _clear_restored_faults(journal, prepared, outcome)
    if not no_op:
        _record_outcome(journal, outcome)
    return replace(plan, desired=executor.desired), outcome


@dataclass(frozen=True, slots=True)
class LateValues:
    """Resolves values that exist only during a run, such as captures and certificate hashes."""

    prepared: PreparedPlan
    journal: Journal
    adapters: resource_kind.LabAdapters

    def facts(self) -> RuntimeFacts:
        return runtime_facts(self.journal.state, self.adapters)

    def resolve(self, desired: Desired) -> Desired:
        desired_state, lab = self.prepared.desired_state, self.prepared.lab
        context = plan_context(
            lab,
            desired_state.spec,
            desired_state.runtime,
            desired_state.allocation,
            self.journal.state,
            self.adapters,
        )
        return catalog.resolve(desired_state.spec, context, desired)


def _clear_restored_faults(journal: Journal, prepared: PreparedPlan, outcome: RunOutcome) -> None:
    """Clear the faults of restarted services and clusters. The executor clears the others."""
    for fault in journal.state.faults:
        wanted = fault.key in prepared.plan.desired
        is_down = fault.key in outcome.failed or fault.key in outcome.skipped
        if fault.key.kind != FAULT and wanted and not is_down and not outcome.cancelled:
            journal.remove_fault(fault)


def _record_outcome(journal: Journal, outcome: RunOutcome) -> None:
    """Record the outcome. After a failed run a write error is ignored, as it is likely reported already."""
    try:
        journal.end_operation(
            "done" if outcome.is_complete else "interrupted" if outcome.cancelled else "failed"
        )
    except ForgeError:
        if outcome.is_complete:
            raise


def _repair_records(journal: Journal, prepared: PreparedPlan) -> None:
    """Repair records left stale or missing by a run that was killed between an action and its entry."""
    wanted = prepared.desired_state.resources
    kept = {c.key for c in prepared.plan.kept} | {
        a.change.key for a in prepared.plan.actions if a.change.verb is Verb.WAIT
    }
    journal.hide_captures(wanted)
    for key in kept & wanted.keys():
        instance, record = prepared.observed.get(key), journal.state.resources.get(key)
        is_stale = record is None or record.phase is not RecordPhase.CREATED
        if instance is not None and (is_stale or has_other_key(record, journal.state.key)):
            journal.mark_created(wanted[key], ApplyResult(instance.id))
    for key in tuple(journal.state.resources):
        if key not in wanted and key not in prepared.observed and not prepared.partial:
            journal.remove_record(key)
