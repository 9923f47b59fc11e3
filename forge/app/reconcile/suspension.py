"""Freeze a lab's processes in memory, and let them run again.

The list of resources is saved before any is frozen, so `resume` also undoes an interrupted `suspend`. A
service that a fault has paused is not on the list, and so stays paused.
"""

from collections.abc import Callable, Iterable
from functools import partial

from forge.app.journal import Journal
from forge.app.lab import LocatedLab, now, require_running
from forge.app.observed import ObservedState, observe_lab
from forge.app.readiness.services import ServiceTarget, await_service
from forge.app.readiness.waits import Waits
from forge.app.reconcile.desired import RuntimeFactories, load_desired_state
from forge.errors import ForgeError
from forge.notes import WarningNote
from forge.plan.details import Mark
from forge.plan.interfaces.progress import Cancel
from forge.plan.values import Condition, Key, Phase
from forge.state.model import Suspension
from forge.threads import all_at_once, meanwhile
from praxis_frozen import Frozen

type Note = Callable[[str], None]


class Thawed(Frozen):
    """The result of resuming a suspended lab.

    Attributes:
        ended: The frozen resources that no longer run, as after a restart of the engine.
    """

    suspension: Suspension
    ended: tuple[Key, ...]

    @property
    def running(self) -> tuple[Key, ...]:
        return tuple(key for key in self.suspension.frozen if key not in self.ended)


def freeze(journal: Journal, factories: RuntimeFactories) -> tuple[Key, ...]:
    """Freeze the lab's running services and clusters, and return their keys.

    The caller holds the lab's lock. A second call completes an interrupted one.
    """
    state = journal.state
    host = factories.host(state.runtime)
    clusters = factories.adapters(state.runtime).clusters
    suspension = state.suspension
    if suspension is None:
        require_running(state)
        suspension = Suspension(now(), _running(journal, factories))
        journal.set_suspension(suspension)

    def freeze_one(key: Key) -> None:
        if key.traits.is_cluster:
            clusters.freeze(key.name)
            return
        live = host.inspect_service(key, state.resources[key].name)
        if live is not None and live.owner == state.owner and live.phase is Phase.RUNNING:
            host.pause_service(live)

    _on_each(suspension.frozen, freeze_one)
    return suspension.frozen


def _running(journal: Journal, factories: RuntimeFactories) -> tuple[Key, ...]:
    state = journal.state
    records = {key: record for key, record in state.resources.items() if _can_freeze(key)}
    host = factories.host(state.runtime)
    live_state = ObservedState(host, factories.adapters(state.runtime), state.owner, now(), records)
    observed = observe_lab(live_state, {}, {})
    faulted = {fault.key for fault in state.faults}
    running = []
    for key, record in records.items():
        live = observed.get(key)
        if live is None or live.owner != state.owner or live.kept:
            continue
        # A cluster whose API does not answer looks stopped, although its nodes may run.
        may_run = key.traits.is_cluster and key not in faulted and not record.stopped
        if live.phase is Phase.RUNNING or may_run:
            running.append(key)
    return tuple(sorted(running))


def _can_freeze(key: Key) -> bool:
    return key.traits.is_cluster or key.kind == "service"


def thaw(journal: Journal, factories: RuntimeFactories) -> Thawed | None:
    """Unfreeze a suspended lab without waiting for it to serve. Returns None if it is not suspended.

    The caller holds the lab's lock.
    """
    state = journal.state
    suspension = state.suspension
    if suspension is None:
        return None
    host = factories.host(state.runtime)
    clusters = factories.adapters(state.runtime).clusters

    def thaw_one(key: Key) -> bool:
        if key.traits.is_cluster:
            return clusters.thaw(key.name, suspension.at)
        live = host.inspect_service(key, state.resources[key].name) if key in state.resources else None
        if live is None or live.owner != state.owner:
            return False
        if live.mark is Mark.PAUSED:
            host.resume_service(live)
        return live.mark is Mark.PAUSED or live.phase is Phase.RUNNING

    runs = _on_each(suspension.frozen, thaw_one)
    journal.set_suspension(None)
    return Thawed(suspension, tuple(key for key in suspension.frozen if not runs[key]))


def await_serving(
    lab: LocatedLab,
    journal: Journal,
    factories: RuntimeFactories,
    thawed: Thawed,
    note: Note,
    cancel: Cancel,
    timeout_s: float,
) -> None:
    """After a suspended lab is resumed, wait for its clusters to recover and its services to be healthy.

    Only the services with a health gate are awaited. The wait is skipped if the lab has active faults. Raises
    Unhealthy FG0402 or FG0703, or Interrupted.
    """
    state = journal.state
    if state.faults:
        note("not waiting for the lab to serve, because it has active faults")
        return
    clusters = factories.adapters(state.runtime).clusters
    recovering = [key for key in thawed.running if key.traits.is_cluster]

    def report(key: Key, text: str) -> None:
        note(f"{key}: {text}")

    def await_cluster(key: Key) -> None:
        clusters.await_thawed(key.name, thawed.suspension.at, partial(report, key), cancel)

    with meanwhile(partial(_on_each, recovering, await_cluster)) as recovery:
        try:
            desired = load_desired_state(lab, state, factories, lambda _: None)[0].resources
        except ForgeError as error:
            note(WarningNote(f"no health check of a service was run: {error.what}"))
            desired = {}
    recovery.result()
    host, waits = factories.host(state.runtime), Waits(cancel)

    def await_healthy(key: Key) -> None:
        await_service(ServiceTarget(host, desired[key], Condition.HEALTHY), waits, timeout_s, lambda _: None)
        journal.mark_ready(key)

    _on_each([key for key in thawed.running if key in desired and desired[key].gated], await_healthy)


def _on_each[T](keys: Iterable[Key], action: Callable[[Key], T]) -> dict[Key, T]:
    """Call *action* on all keys in parallel, and return the results by key. Raises the first error.

    Services must be frozen and thawed at the same moment, so that none sees another one hang.
    """
    return all_at_once(action, tuple(keys))
