"""End a lab's programs between two rounds of a sweep.

`up` then starts the services, and controllers replace the pods. forge/plan/renewal.py has the reasons.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import partial

from forge import delete
from forge.app.faults import workloads
from forge.app.faults.inject import locked_context
from forge.app.lab import Lab
from forge.app.run_options import RunListener, RunOptions
from forge.app.shutdown import Shutdown, service_dependencies
from forge.app.up import resume_if_suspended
from forge.plan.deletion_policy import SWEEP, DeletionPolicy
from forge.plan.faults import API_VERSION, FaultTarget
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.renewal import Renewal, written_volumes
from forge.plan.shutdown import report_forced_end
from forge.plan.values import Key
from forge.retry import Deadline
from forge.spec.services import Service
from forge.threads import parallel_map

_COMMAND = "praxis-forge fault sweep"
_DISCARDED_POD_GRACE_S = 1


def wake(lab: Lab, listener: RunListener, cancel: Cancel, request: RunOptions) -> None:
    """Resume a suspended lab, which would look stopped to a survey."""
    state = lab.store.read()
    if state is not None and state.suspension is not None:
        with lab.locked(state.owner.environment, _COMMAND, listener.note, cancel.is_set, if_suspended=True):
            resume_if_suspended(lab, listener.note, cancel, request)


def halt(
    lab: Lab,
    renewal: Renewal,
    services: Sequence[Service],
    restarted: Collection[FaultTarget],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
) -> None:
    """End these services and the pods of the *restarted* workloads. The next `up` starts them, even jobs.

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

            def stop(key: Key) -> None:
                report_forced_end(key, context.host.stop_service(own[key]), listener.note)

            Shutdown(active, dependencies, stop).stop_all()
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
