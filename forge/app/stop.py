"""`stop` and `start`: halt a whole lab but keep its data, and bring it back without deleting any."""

from collections.abc import Callable, Iterator, Mapping

from forge import catalog
from forge.app.journal import Journal
from forge.app.lab import LocatedLab, now
from forge.app.observed import ObservedState, observe_lab
from forge.app.reconcile.suspension import thaw
from forge.app.run_options import DEFAULTS, RunListener, RunOptions
from forge.app.shutdown import Shutdown, service_dependencies
from forge.app.up import up
from forge.errors import ForgeError, Interrupted
from forge.plan.facts import RuntimeFacts
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext, StoppableKind
from forge.plan.reports.run import RunOutcome
from forge.plan.shutdown import Dependencies
from forge.plan.values import Key, Observed, Owner, Phase, Plan
from forge.state.model import STOP

_HAS_ENDED = (Phase.COMPLETED, Phase.FAILED)


def stop(
    lab: LocatedLab, note: Callable[[str], None], cancel: Cancel, request: RunOptions = DEFAULTS
) -> tuple[Key, ...]:
    """Stop the lab's services, forwards and own clusters, and return those that were running.

    This needs no forge.yaml. Raises the first ForgeError after trying the rest, or Interrupted. A second call
    completes a partial one.
    """
    environment = lab.state().owner.environment
    with lab.locked(environment, "praxis-forge stop", note, cancel.is_set, if_suspended=True):
        journal = Journal(lab.store, lab.state(), now)
        factories = request.factories(lab, journal.state.owner)
        # A suspended lab is resumed first, because a frozen process cannot handle SIGTERM.
        thaw(journal, factories)
        state = journal.state
        host, adapters = factories.host(state.runtime), factories.adapters(state.runtime)
        outer = {key: record for key, record in state.resources.items() if key.cluster is None}
        observed = observe_lab(ObservedState(host, adapters, state.owner, now(), outer), {}, {})
        targets = dict(_stoppable(observed, state.owner))
        running = tuple(key for key, (_, live) in targets.items() if live.is_active)
        journal.begin_operation(STOP, state.runtime, state.allocation)
        journal.activity.begin(STOP)
        journal.mark_lab_stopped(targets, running)
        context = ApplyContext(host, state.owner, note, cancel, adapters, RuntimeFacts, note=note)
        try:
            _stop_all(targets, service_dependencies(lab, state, targets), context)
            host.release()
        except ForgeError as error:
            journal.end_operation("interrupted" if isinstance(error, Interrupted) else "failed")
            raise
        journal.end_operation("done")
        journal.activity.end()
        return running


def _stoppable(
    observed: Mapping[Key, Observed], owner: Owner
) -> Iterator[tuple[Key, tuple[StoppableKind, Observed]]]:
    for key, live in sorted(observed.items()):
        kind: object = catalog.KINDS.get(key.kind)
        is_own = live.owner == owner and not live.kept
        if isinstance(kind, StoppableKind) and is_own and live.phase not in _HAS_ENDED:
            yield key, (kind, live)


def _stop_all(
    targets: Mapping[Key, tuple[StoppableKind, Observed]], dependencies: Dependencies, context: ApplyContext
) -> None:
    """Stop the services, then the forwards that they may use, and then the clusters.

    That includes resources that already look stopped, because a cluster whose API does not answer may still
    run.
    """

    def stop_one(key: Key) -> None:
        kind, live = targets[key]
        if not context.cancel.is_set():
            kind.stop(live, context)

    services = [key for key in targets if key.kind == "service"]
    clusters = [key for key in targets if key.traits.is_cluster]
    forwards = [key for key in targets if key not in (*services, *clusters)]
    errors = []
    for wave in (services, forwards, clusters):
        try:
            Shutdown(wave, dependencies, stop_one).stop_all()
        except ForgeError as error:
            errors.append(error)
    if context.cancel.is_set():
        hint = "run `praxis-forge stop` again, or `praxis-forge start`"
        raise Interrupted("FG0406", "`stop` was interrupted", signal_number=2, hint=hint)
    if errors:
        raise errors[0]


def start(
    lab: LocatedLab, listener: RunListener, cancel: Cancel, request: RunOptions = DEFAULTS
) -> tuple[Plan, RunOutcome]:
    """Run `up` on an existing lab, but refuse any change that may delete data.

    Raises UsageError FG0401 if the lab is not up, or FG0874 for such a change.
    """
    lab.state()
    return up(lab, listener, cancel, request, "start")
