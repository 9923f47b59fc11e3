"""Survey a lab for a sweep, and end all of its programs between two rounds.

`up` then starts the services, and controllers replace the pods. forge/plan/renewal.py has the reasons.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from functools import partial

from forge import delete
from forge.app.faults import workloads
from forge.app.faults.inject import locked_context
from forge.app.lab import Lab
from forge.app.live_services import observe_services
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.run_options import RunListener, RunOptions
from forge.app.shutdown import Shutdown, service_dependencies
from forge.app.up import plan
from forge.app.user_folders import folder_in_use
from forge.host.system.container_ports import has_listener
from forge.host.system.cpu_waits import is_in_container
from forge.host.written_files import is_scratch
from forge.plan.deletion_policy import SWEEP, DeletionPolicy
from forge.plan.faults import API_VERSION, FaultTarget
from forge.plan.folders import LAB_FOLDER, writable_sources
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.renewal import LabSurvey, Renewal, written_volumes
from forge.plan.step_traits import runs_a_command
from forge.plan.values import Key, Phase
from forge.retry import Deadline
from forge.spec.lifetime import Lifetime
from forge.spec.model import EnvironmentSpec
from forge.spec.services import Service
from forge.threads import parallel_map

_COMMAND = "praxis-forge fault sweep"
_DISCARDED_POD_GRACE_S = 1


def data_in_memory(service: Service) -> str:
    """Return the path of a tmpfs that is more than scratch space, if the service has one."""
    paths = [mount.partition(":")[0] for mount in service.tmpfs or ()]
    return next((path for path in paths if not is_scratch(path)), "")


def survey(lab: Lab, request: RunOptions) -> LabSurvey:
    """Find the lab's data, and what forbids a restart. Raises what would keep it from starting again."""
    prepared = plan(lab, lambda _: None, request)
    DeletionPolicy("fault sweep").admit(prepared.plan)
    refusal = folder_in_use(prepared, restarts_all=True)
    if refusal is not None:
        raise refusal
    data = tuple(dict.fromkeys(_data(prepared)))
    return LabSurvey(data, tuple(_obstacles(prepared, keeps_data=bool(data))))


def _data(prepared: PreparedPlan) -> Iterator[str]:
    services = prepared.desired_state.spec.spec.services
    yield from (f"volume {key.name}" for key in written_volumes(services, prepared.observed))
    yield from (f"cluster {key.name}" for key in prepared.observed if key.traits.is_cluster)
    for service in services:
        for source in writable_sources(service):
            yield "the lab's folder" if source == LAB_FOLDER else f"the mounted path {source}"
        live = prepared.observed.get(Key("service", service.name))
        if live is not None and prepared.host.written_files(live, with_temporary=True):
            yield f"the files in service {service.name}"


def _obstacles(prepared: PreparedPlan, *, keeps_data: bool) -> Iterator[str]:
    for service in prepared.desired_state.spec.spec.services:
        live = prepared.observed.get(Key("service", service.name))
        is_active = live is not None and live.is_active
        if data_in_memory(service) and (is_active or keeps_data):
            yield f"service {service.name} would lose its tmpfs at {data_in_memory(service)}"
        if live is not None and live.phase is Phase.COMPLETED and not service.auto_start:
            yield f"the job {service.name}, which was started by hand, would not run again"
    for key, desired in prepared.desired_state.resources.items():
        if runs_a_command(desired):
            yield f"the command of {key} would not run again"


def possible_jobs(lab: Lab, spec: EnvironmentSpec, completed_before: Collection[str]) -> list[str]:
    """Name the running services that are not declared servers, and have completed before or do not listen."""
    found = observe_services(lab, is_quick=True)
    lifetimes = spec.lifetimes
    names = []
    for service in spec.services:
        live = found.live.get(service.name)
        if live is None or not live.is_active or lifetimes[service.name] is Lifetime.SERVER:
            continue
        listeners = found.host.listeners(live.key)
        is_listening = bool(listeners)
        if listeners is None and live.pid and service.network != "host":
            is_listening = is_in_container(live.pid, live.id) and has_listener(live.pid)
        if service.name in completed_before or not is_listening:
            names.append(service.name)
    return names


def halt(
    lab: Lab,
    renewal: Renewal,
    services: Sequence[Service],
    restarted: Collection[FaultTarget],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
) -> None:
    """End the services and the pods of the *restarted* workloads. The next `up` runs the jobs again too.

    *services* are those that were surveyed. forge.yaml may since have got others, with older volumes.
    """
    with locked_context(lab, _COMMAND, listener, cancel, 0.0, request) as context:
        state = context.state
        applying = replace(context.apply_context("sweep"), deletions=DeletionPolicy(SWEEP))
        names = {key: one.name for key, one in state.resources.items() if key.kind in ("service", "volume")}
        observed = context.host.observe(state.owner, names)
        own = {key: live for key, live in observed.items() if live.owner == state.owner}
        declared = {Key("service", service.name): service for service in services}
        ending = [key for key in declared if key in own]
        resuming = [key for key in ending if own[key].is_active or declared[key].auto_start]
        context.journal.mark_lab_stopped(ending, resuming)

        if renewal is Renewal.DISCARD:  # nothing that they could save would stay
            parallel_map(lambda key: delete.service_at_once(own[key], applying), ending, len(ending))
            for key in written_volumes(services, own):
                delete.volume(own[key], applying)
        else:
            active = [key for key in ending if own[key].is_active]
            dependencies = service_dependencies(lab, state, ending)
            Shutdown(active, dependencies, lambda key: context.host.stop_service(own[key])).stop_all()
        grace_s = _DISCARDED_POD_GRACE_S if renewal is Renewal.DISCARD else None
        parallel_map(partial(_delete_pods, applying, grace_s), list(restarted), len(restarted))


def _delete_pods(context: ApplyContext, grace_s: int | None, target: FaultTarget) -> None:
    kube = context.kube(target.cluster)
    workload = kube.get(API_VERSION, target.kind, target.namespace or "", target.name)
    if workload is not None:
        pods = [workloads.pod_ref(pod) for pod in workloads.pods_of(workload, kube)]
        delete.pods(pods, kube, context, grace_s)


def await_workloads(
    lab: Lab, restarted: Collection[FaultTarget], listener: RunListener, cancel: Cancel, request: RunOptions
) -> None:
    """Wait until the new pods are available, as the restore of a fault does. Raises Unhealthy FG0782."""
    with locked_context(
        lab, _COMMAND, listener, Deadline(cancel, request.timeout_s), 0.0, request
    ) as context:
        for target in restarted:
            workloads.await_available(target, context.apply_context(str(target)))
