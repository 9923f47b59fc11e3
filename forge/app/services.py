"""The `service` commands: list, start, stop, restart and exec. Only starting needs forge.yaml."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace

from forge.app import lab as labs
from forge.app.journal import Journal
from forge.app.lab import LocatedLab, now
from forge.app.live_services import (
    LiveServices,
    observe_services,
    select_services,
    with_created_replicas,
    with_replicas,
)
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.run_options import RunListener, RunOptions
from forge.app.shutdown import Shutdown, service_dependencies
from forge.app.up import admit, plan, require_applicable, up
from forge.errors import ForgeError, LockHeld, UsageError
from forge.notes import WarningNote
from forge.plan.data_safety.deletion_policy import DeletionPolicy
from forge.plan.details import Mark
from forge.plan.faults.records import services_with_full_disks
from forge.plan.interfaces.host import AS_SERVICE, CommandSettings, Host
from forge.plan.interfaces.progress import Cancel
from forge.plan.readiness.crashes import ServiceRun
from forge.plan.readiness.lifetimes import with_exit_judged
from forge.plan.reports.run import RunOutcome
from forge.plan.runtimes import traits_of
from forge.plan.shutdown import report_forced_end
from forge.plan.values import Key, Observed, Phase, Plan, Recorded, RecordPhase
from forge.spec.lifetime import Lifetime
from praxis_frozen import Frozen


class ServiceSummary(Frozen):
    """The recorded and live state of one service."""

    name: str
    recorded: Recorded | None
    live: Observed | None


def services(lab: LocatedLab, open_host: labs.HostFactory = labs.open_host) -> tuple[ServiceSummary, ...]:
    found = observe_services(lab, open_host)
    recorded = {key.name: r for key, r in found.state.resources.items() if key.kind == "service"}
    names = sorted(set(recorded) | set(found.live))
    return tuple(ServiceSummary(name, recorded.get(name), found.live.get(name)) for name in names)


def container_ids(lab: LocatedLab, names: Sequence[str], *, with_exited: bool) -> list[str]:
    """Return the container IDs of the named services, or of all services if *names* is empty.

    Containers that have exited are included only with *with_exited*. The list is empty if the lab is down.
    Raises UsageError FG0408 for an unknown name.
    """
    if lab.store.read() is None:
        return []
    found = observe_services(lab, is_quick=True)
    created = existing(lab, names)
    if names and not created:
        return []
    return [live.id for live in select_services(found, created) if with_exited or live.is_active]


def stop(
    lab: LocatedLab,
    names: Sequence[str],
    listener: RunListener,
    *,
    grace_s: float | None = None,
    open_host: labs.HostFactory = labs.open_host,
    is_cancelled: Callable[[], bool] = lambda: False,
) -> tuple[str, ...]:
    """Stop services until `up` or `service start`; return the names of those that were running.

    *grace_s* replaces each service's own grace period.
    *is_cancelled* aborts the wait for the lock with LockHeld.
    """
    with _locked_services(lab, "praxis-forge service stop", listener, open_host, is_cancelled) as (
        found,
        journal,
    ):
        meant = with_created_replicas(lab, names, found.live)
        selected = {live.key: live for live in select_services(found, meant)}

        def stop_one(key: Key) -> None:
            journal.mark_stopped(key)
            if selected[key].is_active:
                report_forced_end(key, found.host.stop_service(selected[key], grace_s), listener.note)

        Shutdown(selected, service_dependencies(lab, found.state, selected), stop_one).stop_all()
        return tuple(key.name for key, live in selected.items() if live.is_active)


def start(
    lab: LocatedLab,
    names: Sequence[str],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
    command: str = "service start",
) -> tuple[Plan, RunOutcome]:
    """Start services and their dependencies, and wait until they are ready."""
    lab = replace(lab, named=tuple(names))
    return up(lab, listener, cancel, only(lab, request, names), command)


def restart(
    lab: LocatedLab, names: Sequence[str], listener: RunListener, cancel: Cancel, request: RunOptions
) -> tuple[Plan, RunOutcome]:
    """Stop the named services and start them again. Dependencies that are running are not restarted.

    The plan is checked and the images are built first, so that a rejection or a failed build stops nothing.
    """
    lab = replace(lab, named=tuple(names))
    left_alone = _finished_one_offs(lab, request) - set(only(lab, request, names).only)
    request = replace(request, left_alone=request.left_alone | left_alone)
    prepared = plan(lab, listener.note, only(lab, request, names))
    _require_restartable(prepared)
    images = tuple(action.change.key for action in prepared.plan.actions if action.change.key.kind == "image")
    if images:
        built, outcome = up(lab, listener, cancel, replace(request, only=images), "service restart")
        if not outcome.is_complete:
            return built, outcome
        # Only now is it certain which containers the new images replace, and which files those would lose.
        _require_restartable(plan(lab, lambda _: None, only(lab, request, names)))
    _note_dependents_left_running(prepared, names, listener.note)
    stop(lab, names, listener, open_host=request.open_host, is_cancelled=cancel.is_set)
    try:
        return start(lab, names, listener, cancel, request)
    except LockHeld as error:
        raise LockHeld(
            error.code,
            f"{', '.join(names)} was stopped, and cannot be started again now",
            why=error.why,
            hint=f"when the lock is free, run: praxis-forge service start {' '.join(names)}",
            changed=True,
        ) from error


def _require_restartable(prepared: PreparedPlan) -> None:
    admit(prepared, DeletionPolicy("service restart"))
    require_applicable(prepared, lambda _: None)


def _note_dependents_left_running(
    prepared: PreparedPlan, names: Sequence[str], note: Callable[[str], None]
) -> None:
    """Warn about the services that Compose would restart too, because of `restart: true` in `depends_on`."""
    created = (
        [key.name for key in prepared.state.resources if key.kind == "service"] if prepared.state else []
    )
    restarted = set(with_replicas(names, created))
    dependents = set()
    for project in prepared.desired_state.loaded.compose_projects:
        for service, others in project.restarted_with.items():
            if restarted.intersection(project.replicas.get(service, ())):
                dependents.update(with_replicas(others, created))
    if left := sorted(dependents.intersection(created) - restarted):
        note(
            WarningNote(
                f"unlike Compose, Forge ignores `restart: true` and does not restart {', '.join(left)}; "
                f"to do that, run `praxis-forge restart {' '.join(left)}`"
            )
        )


def _finished_one_offs(lab: LocatedLab, request: RunOptions) -> set[Key]:
    """Return the services that exited with 0, are not declared a job or a server, and never opened a port.

    They may be jobs that seed data, so `restart` must not run them again as dependencies.
    """
    if lab.store.read() is None:
        return set()
    found = observe_services(lab, request.open_host, is_quick=True)
    lifetimes = lab.load().environment.spec.lifetimes
    finished = set()
    for name, live in found.live.items():
        record = found.state.resources.get(live.key)
        if record is None or name not in lifetimes or record.has_listened or record.resume:
            continue
        if with_exit_judged(live, lifetimes[name], record).mark is Mark.EXITED:
            finished.add(live.key)
    return finished


def execute(
    lab: LocatedLab,
    name: str,
    command: Sequence[str],
    *,
    tty: bool,
    settings: CommandSettings = AS_SERVICE,
    open_host: labs.HostFactory = labs.open_host,
) -> int:
    """Run a command inside a service, as `docker exec` does, and return its exit code.

    A service without an image need not be running.
    """
    found = observe_services(lab, open_host)
    (instance,) = select_services(found, sorted(with_created_replicas(lab, [name], found.live))[:1])
    require_users(found.state.runtime, settings)
    if not _is_ended_process(lab, found, instance):
        _require_running(instance)
    return found.host.exec(instance, command, tty=tty, settings=settings)


def require_users(runtime: str, settings: CommandSettings) -> None:
    """Raise UsageError FG0501 if `--user` is given on the embedded runtime, which cannot change the user."""
    if settings.user and not traits_of(runtime).runs_images:
        why = "the embedded runtime runs every process as you"
        raise UsageError("FG0501", "--user needs a container", why=why, hint="leave it out", changed=False)


def unfinished(lab: LocatedLab) -> list[str]:
    """Return the names of the existing services that forge.yaml declares, except completed jobs.

    A `restart` without names uses this list, because restarting a completed job would run it again.
    """
    if lab.store.read() is None:
        return []
    spec = lab.load().environment.spec
    found = observe_services(lab)
    names = []
    for name, live in found.live.items():
        if name in spec.lifetimes:
            judged = with_exit_judged(live, spec.lifetimes[name], found.state.resources.get(live.key))
            if judged.phase is not Phase.COMPLETED:
                names.append(name)
    return names


def existing(lab: LocatedLab, names: Sequence[str]) -> list[str]:
    """Return the given service names, minus those that forge.yaml declares but that do not exist.

    Compose's `stop` ignores such services too. A replicated service is replaced with its replicas.
    """
    state = lab.store.read()
    created = [key.name for key in state.resources if key.kind == "service"] if state else []
    names = with_created_replicas(lab, names, created)
    if set(names) <= set(created):
        return list(names)
    declared = [one.name for one in replace(lab, named=tuple(names)).load().environment.spec.services]
    return [name for name in with_replicas(names, declared) if name in created or name not in declared]


def _is_ended_process(lab: LocatedLab, found: LiveServices, instance: Observed) -> bool:
    """Whether a service without an image has ended in a running lab, and not through a fault."""
    is_faulted = any(fault.key == instance.key for fault in found.state.faults)
    if instance.is_active or instance.phase is Phase.BROKEN or is_faulted or found.state.is_stopped:
        return False
    try:
        declared = lab.load().environment.spec.services
    except ForgeError:
        return False
    return any(service.name == instance.key.name and not service.image for service in declared)


def running_service(
    lab: LocatedLab, name: str, open_host: labs.HostFactory = labs.open_host
) -> tuple[Host, Observed]:
    """Return a running service by its name, and its host.

    Raises UsageError FG0408 for an unknown service, or FG0409 if it is not running.
    """
    found = observe_services(lab, open_host)
    (instance,) = select_services(found, [name])
    _require_running(instance)
    return found.host, instance


def _require_running(instance: Observed) -> None:
    name = instance.key.name
    if instance.phase is not Phase.RUNNING:
        raise UsageError(
            "FG0409",
            f"service {name!r} is not running",
            why=f"it is {instance.phase}",
            hint=f"start it with: praxis-forge service start {name}",
            changed=False,
        )


def only(lab: LocatedLab, request: RunOptions, names: Sequence[str]) -> RunOptions:
    """Return a copy of the run options that limits the run to the named services and their replicas."""
    if not names:
        raise UsageError(
            "FG0408", "no service was specified", hint="name at least one, or use `up`", changed=False
        )
    # The files decide, not the state: the number of replicas may have changed since the last `up`.
    names = with_replicas(names, [service.name for service in lab.load().environment.spec.services])
    return replace(request, only=tuple(Key("service", name) for name in dict.fromkeys(names)))


@contextmanager
def _locked_services(
    lab: LocatedLab,
    command: str,
    listener: RunListener,
    open_host: labs.HostFactory,
    is_cancelled: Callable[[], bool],
) -> Iterator[tuple[LiveServices, Journal]]:
    environment = lab.state().owner.environment
    with lab.locked(environment, command, listener.note, is_cancelled):
        found = observe_services(lab, open_host)
        yield found, Journal(lab.store, found.state, now)


def service_runs(lab: LocatedLab) -> dict[str, ServiceRun]:
    """Return the live state of each service by name, for detecting crashes. It is empty if the lab is down.

    A service is marked as `held` if Forge has stopped it, is replacing it, or has stopped, killed or paused
    it with a fault.
    """
    state = lab.store.read()
    if state is None or not any(key.kind == "service" for key in state.resources):
        return {}
    found = observe_services(lab, is_quick=True)
    held: set[Key] = set()
    full: set[Key] = set()
    # The state is read before and after the observation, because a fault or a command may begin or end
    # meanwhile.
    for seen in (found.state, lab.store.read() or found.state):
        for key, record in seen.resources.items():
            if record.stopped or record.phase is not RecordPhase.CREATED:
                held.add(key)
        held.update(fault.key for fault in seen.faults)
        full.update(services_with_full_disks(seen.faults))
    lifetimes: dict[str, Lifetime] = {}
    if any(live.phase is Phase.COMPLETED for live in found.live.values()):
        with suppress(ForgeError):
            lifetimes = lab.load().environment.spec.lifetimes
    runs = {}
    for name, live in found.live.items():
        recorded = found.state.resources.get(live.key)
        judged = with_exit_judged(live, lifetimes.get(name, Lifetime.UNKNOWN), recorded)
        runs[name] = ServiceRun(judged, live.key in held, live.key in full)
    return runs
