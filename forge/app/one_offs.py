"""`run`: bring up a service's dependencies, and then run the service once on this terminal.

The service itself runs without the lab's lock.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from forge.app import services
from forge.app.compose_project import require_same_project
from forge.app.lab import LocatedLab
from forge.app.live_services import with_replicas
from forge.app.reconcile.desired import plan_context
from forge.app.resets import needed_by
from forge.app.run_options import RunListener, RunOptions
from forge.app.up import RUN, plan, up
from forge.errors import ForgeError, UsageError
from forge.kinds import service as service_kind
from forge.notes import WarningNote
from forge.plan.faults.records import Fault
from forge.plan.images.build_inputs import changed_inputs_text, edited_images_in_use
from forge.plan.interfaces.progress import Cancel
from forge.plan.reports.run import RunOutcome
from forge.plan.resources import ServiceResource
from forge.plan.services.one_offs import OneOff, escape_rejection, escaped_faults, one_off_of
from forge.plan.values import Desired, Key, Plan


def start_needs(
    lab: LocatedLab,
    name: str,
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
    command: str = RUN,
    *,
    rebuilds_running: bool = True,
) -> tuple[Plan, RunOutcome]:
    """Bring up the image, network, volumes and dependencies that `run` needs for a service.

    A change that would delete data is refused.

    Without *rebuilds_running*, a running dependency keeps its image, as under Compose: a new container would
    run its entrypoint again, which may reset a database.
    """
    require_same_project(lab)
    lab = replace(lab, named=(name,))
    request = replace(request, reach=replace(request.reach, with_named=False))
    request = services.only(lab, request, [name])
    _reject_to_escape_faults(lab, request.only[0])
    state = lab.store.read()
    if request.builds and not rebuilds_running and state is not None and state.suspension is None:
        prepared = plan(lab, lambda _: None, request)
        in_use = edited_images_in_use(prepared.plan, prepared.observed)
        for image, users in in_use.items():
            listener.note(
                WarningNote(
                    f"the image of {', '.join(users)} is in use and is not built again, although "
                    f"{changed_inputs_text(prepared.observed[image])}; pass --build to replace it"
                )
            )
        request = replace(request, left_alone=frozenset(in_use))
    return up(lab, listener, cancel, request, command)


def needed_services(lab: LocatedLab, name: str) -> set[str]:
    """Return the services on which a service depends, directly or through others."""
    declared = lab.load().environment.spec.services
    return needed_by(with_replicas([name], [one.name for one in declared]), declared)


def _escaped_faults(lab: LocatedLab, service: Key) -> list[Fault]:
    state = lab.store.read()
    if state is None:
        return []
    escaped = escaped_faults(state.faults, service)
    if escaped and service.name in service_kind.services_with_address(lab.load().environment, state.runtime):
        return escaped
    # No network fault affects a service outside the lab network, so a `run` of that service escapes nothing.
    return []


def _reject_to_escape_faults(lab: LocatedLab, service: Key) -> None:
    """Raise UsageError FG0960 if a one-off `run` of the service would bypass an active network fault.

    A fault's rules cover the addresses that existed when it began, and a one-off container gets a new one.
    """
    if escaped := _escaped_faults(lab, service):
        raise escape_rejection(service, escaped)


def run(
    lab: LocatedLab, one_off: OneOff, request: RunOptions, note: Callable[[str], None] = lambda _: None
) -> int:
    """Run a service once with the given command, and return the exit code. Call `start_needs` first."""
    lab = replace(lab, named=(one_off.service,))
    state = lab.state()
    services.require_users(state.runtime, one_off.settings)
    factories = request.factories(lab, state.owner)
    loaded = lab.load()
    spec = loaded.environment
    key = services.only(lab, request, [one_off.service]).only[0]
    # `start_needs` has checked this too, but a fault may have begun while the dependencies were starting.
    _reject_to_escape_faults(lab, key)
    context = plan_context(
        lab, loaded, spec, state.runtime, state.allocation, state, factories.adapters(state.runtime)
    )
    service = service_kind.resolve(spec, context, Desired(key, key.name, "", None)).resource
    if not isinstance(service, ServiceResource):
        raise TypeError(f"{key} is not a service")
    wanted = one_off_of(service, one_off, os.urandom(4).hex())
    if wanted.entrypoint == () and not wanted.args and one_off.entrypoint is not None:
        raise UsageError("FG0313", "an empty --entrypoint needs a command", hint="add one after the service")
    code = factories.host(state.runtime).run_once(wanted, state.owner, tty=one_off.tty, keep=one_off.keep)
    # The command may have edited the lab's files so that they do not load. Its exit code must still be
    # returned.
    with suppress(ForgeError):
        for fault in _escaped_faults(lab, key):
            note(WarningNote(f"{fault} began while {key.name} ran, and did not affect it"))
    return code
