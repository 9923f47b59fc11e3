"""Delete the services, volumes and pods that a sweep created, so that the next round gets fresh ones."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import partial

from forge import delete
from forge.app.faults import workloads
from forge.app.faults.inject import locked_context
from forge.app.faults.targets import find_workload
from forge.app.lab import LocatedLab
from forge.app.run_options import RunListener, RunOptions
from forge.fault_run.reset import written_volumes
from forge.plan.data_safety.deletion_policy import SWEEP, DeletionPolicy
from forge.plan.faults.records import API_VERSION, FaultTarget
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.values import Key
from forge.retry import Deadline
from forge.spec.services import Service
from forge.threads import parallel_map

_COMMAND = "praxis-forge fault sweep"
_DISCARDED_POD_GRACE_S = 1


def discard(
    lab: LocatedLab,
    services: Sequence[Service],
    restarted: Collection[FaultTarget],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
) -> None:
    """Reset a lab between sweep rounds: delete services with their volumes, and the pods of workloads.

    *restarted* are the workloads whose pods are deleted. *services* is the list from the start of the sweep.
    forge.yaml may have gained other services since, and their volumes may hold the user's data.
    """
    with locked_context(lab, _COMMAND, listener, cancel, 0.0, request) as context:
        state = context.state
        applying = replace(context.apply_context("sweep"), deletions=DeletionPolicy(SWEEP))
        names = {key: one.name for key, one in state.resources.items() if key.kind in ("service", "volume")}
        observed = context.host.observe(state.owner, names)
        own = {key: live for key, live in observed.items() if live.owner == state.owner}
        declared = [Key("service", service.name) for service in services]
        ending = [key for key in declared if key in own]
        context.journal.mark_lab_stopped(ending, ending)
        parallel_map(lambda key: delete.service_at_once(own[key], applying), ending, len(ending))
        for key in written_volumes(services, own):
            delete.volume(own[key], applying)
        parallel_map(partial(_delete_pods, applying, _DISCARDED_POD_GRACE_S), list(restarted), len(restarted))


def replace_pods(
    lab: LocatedLab,
    targets: Collection[FaultTarget],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
) -> None:
    """Restart workloads by deleting their pods, with the usual grace period.

    `kubectl rollout restart` would edit the workload, and so make it differ from the user's manifest.
    """
    with locked_context(lab, _COMMAND, listener, cancel, 0.0, request) as context:
        for target in targets:
            with workloads.noting_a_kill(str(target), find_workload(context, target), listener.note):
                _delete_pods(context.apply_context(str(target)), None, target)


def _delete_pods(context: ApplyContext, grace_s: int | None, target: FaultTarget) -> None:
    kube = context.kube(target.cluster)
    workload = kube.get(API_VERSION, target.kind, target.namespace or "", target.name)
    if workload is not None:
        pods = [workloads.pod_ref(pod) for pod in workloads.pods_of(workload, kube)]
        delete.pods(pods, kube, context, grace_s)


def await_workloads(
    lab: LocatedLab,
    restarted: Collection[FaultTarget],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
) -> None:
    """Wait until the workloads whose pods a reset has deleted are available again.

    Raises Unhealthy FG0782 if one is not available in time.
    """
    with locked_context(
        lab, _COMMAND, listener, Deadline(cancel, request.timeout_s), 0.0, request
    ) as context:
        for target in restarted:
            workloads.await_available(target, context.apply_context(str(target)))
