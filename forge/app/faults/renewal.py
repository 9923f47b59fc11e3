"""Start a lab's services and pods anew, so that no round of a sweep sees what an earlier one did.

`halt` ends them, `up` starts the services, and their controllers replace the pods.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import partial

from forge import delete
from forge.app.faults import workloads
from forge.app.faults.inject import locked_context
from forge.app.faults.targets import FaultContext
from forge.app.lab import Lab
from forge.app.up import RunListener, RunOptions, plan, up
from forge.app.user_folders import folder_in_use
from forge.host.written_files import is_scratch
from forge.plan.data import is_named_volume
from forge.plan.deletion_policy import SWEEP, DeletionPolicy
from forge.plan.faults import API_VERSION, FaultTarget
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.renewal import OlderData, Renewal, plan_renewal
from forge.plan.reports.run import RunOutcome
from forge.plan.step_traits import runs_a_command
from forge.plan.values import PAUSED, Key, Observed, Phase, Plan
from forge.retry import Deadline
from forge.spec.services import Service
from forge.threads import parallel_map

_COMMAND = "praxis-forge fault sweep"
_POD_GRACE_S = 1
"""For a pod without a volume claim. A program that ignores SIGTERM would take 30 s in each round."""


def data_in_memory(service: Service) -> str:
    """Return the path of a tmpfs that is more than scratch space, if the service has one."""
    paths = [mount.partition(":")[0] for mount in service.tmpfs or ()]
    return next((path for path in paths if not is_scratch(path)), "")


def find_older_data(lab: Lab, request: RunOptions) -> OlderData:
    """List what the lab holds now. Raises what would keep `start` from bringing its services back."""
    prepared = plan(lab, lambda _: None, request)
    DeletionPolicy("fault sweep").admit(prepared.plan)
    refusal = folder_in_use(prepared, restarts_all=True)
    if refusal is not None:
        raise refusal
    observed = prepared.observed
    with_files = set()
    in_memory = set()
    finished = set()
    for service in prepared.desired_state.spec.spec.services:
        live = observed.get(Key("service", service.name))
        if live is None:
            continue
        if prepared.host.written_files(live, with_temporary=True):
            with_files.add(live.id)
        if data_in_memory(service) and (live.phase is Phase.RUNNING or live.detail == PAUSED):
            in_memory.add(live.id)
        if live.phase is Phase.COMPLETED:
            finished.add(live.id)
    return OlderData(
        volumes=frozenset(key for key in observed if key.traits.is_storage),
        with_files=frozenset(with_files),
        in_memory=frozenset(in_memory),
        finished=frozenset(finished),
        clusters=frozenset(key.name for key in observed if key.traits.is_cluster),
        missing=frozenset(filter(is_named_volume, prepared.desired_state.resources.keys() - observed.keys())),
    )


def halt(
    lab: Lab,
    older: OlderData,
    restarted: Collection[FaultTarget],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
) -> Renewal:
    """End the services and the pods of these workloads, and discard the data that is not *older*."""
    services = lab.load().environment.spec.services
    with locked_context(lab, _COMMAND, listener, cancel, 0.0, request) as context:
        renewal = plan_renewal(services, dict(_own_services_and_volumes(context)), older)
        applying = replace(context.apply_context("sweep"), deletions=DeletionPolicy(SWEEP))
        ending = (*renewal.stopped, *renewal.removed)
        for service in ending:
            context.journal.mark_stopped(service.key)
        # All at once, or those that live longer would fail over and write that into data that stays.
        jobs = [partial(_end_service, service, renewal, applying) for service in ending]
        jobs += [partial(_delete_pods, workload, applying) for workload in restarted]
        parallel_map(lambda job: job(), jobs, len(jobs) or 1)
        for volume in renewal.volumes:
            delete.volume(volume, applying)
        return renewal


def _own_services_and_volumes(context: FaultContext) -> Iterator[tuple[Key, Observed]]:
    state = context.state
    names = {key: one.name for key, one in state.resources.items() if key.kind in ("service", "volume")}
    for key, live in context.host.observe(state.owner, names).items():
        is_adopted = key.kind == "volume" and key in names  # it has the labels of the lab that kept it
        if key.kind in ("service", "volume") and (live.owner == state.owner or is_adopted):
            yield key, live


def _end_service(service: Observed, renewal: Renewal, context: ApplyContext) -> None:
    if service.key in renewal.killed:
        delete.service_at_once(service, context)
    elif service in renewal.removed:
        delete.service(service, context)
    else:
        context.host.stop_service(service)


def _delete_pods(target: FaultTarget, context: ApplyContext) -> None:
    kube = context.kube(target.cluster)
    workload = kube.get(API_VERSION, target.kind, target.namespace or "", target.name)
    pods = workloads.pods_of(workload, kube) if workload is not None else ()
    keeps_data = False
    for pod in pods:
        for volume in pod["spec"].get("volumes") or ():
            keeps_data |= "persistentVolumeClaim" in volume or "hostPath" in volume
    refs = [workloads.pod_ref(pod) for pod in pods]
    delete.pods(refs, kube, context, grace_s=None if keeps_data else _POD_GRACE_S)


def rerun_commands(
    lab: Lab, clusters: Collection[str], listener: RunListener, cancel: Cancel, request: RunOptions
) -> tuple[Plan, RunOutcome] | None:
    """Run the steps of these clusters that run a command again, if there are any."""
    desired = plan(lab, lambda _: None, request).desired_state.resources
    steps = [str(key) for key, one in desired.items() if key.cluster in clusters and runs_a_command(one)]
    if not steps:
        return None
    return up(lab, listener, cancel, replace(request, replace=tuple(steps)), "fault sweep")


def await_workloads(
    lab: Lab, restarted: Collection[FaultTarget], listener: RunListener, cancel: Cancel, request: RunOptions
) -> None:
    """Wait until the new pods are available, as the restore of a fault does. Raises Unhealthy FG0782."""
    with locked_context(
        lab, _COMMAND, listener, Deadline(cancel, request.timeout_s), 0.0, request
    ) as context:
        for target in restarted:
            workloads.await_available(target, context.apply_context(str(target)))
