"""The `core-dns-forward` step: forward a DNS zone from the cluster's CoreDNS."""

from __future__ import annotations

import threading

from forge.errors import OperationFailed
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.objects import StepOutput
from forge.spec.steps import CoreDnsForwardStep
from forge.stack.conditions import WaitState, evaluate_condition, parse_condition
from forge.stack.corefile import with_forward_zone, without_zone

_KEY = "Corefile"
_RESTART_ANNOTATION = "dev.praxis.forge/corefile"
_REMOVAL = threading.Lock()
"""Removed steps are cleaned up in parallel, and their zones share one Corefile."""


def core_dns_forward(task: StepTask, step: CoreDnsForwardStep) -> StepResult:
    """Update the Corefile and restart CoreDNS, if the zone's block differs.

    Skipped on embedded clusters, which have no DNS. Raises OperationFailed FG0746 if CoreDNS is missing.
    """
    before = read_corefile(task.kube)
    if before is None:
        if task.resource.embedded:
            task.context.progress("the embedded cluster has no DNS of its own: nothing to forward")
            return StepResult()
        raise OperationFailed(
            "FG0746",
            f"{task.name}: the cluster has no CoreDNS",
            why="there is no ConfigMap kube-system/coredns",
            hint="if CoreDNS is still starting, add a `wait` step; other DNS servers are not supported",
            changed=False,
        )
    zone = StepOutput("zone", step.zone)
    is_new = without_zone(before, step.zone) == before
    records = (r for r in task.context.records().values() if r.key.cluster == task.cluster)
    outputs = (zone,) if is_new or any(zone in record.outputs for record in records) else ()
    task.context.intend(ApplyIntent(task.identity, outputs=outputs))
    if (after := with_forward_zone(before, step.zone, step.upstreams)) != before:
        _write(after, task.kube, task.context.tools.now(), task.deadline)
    return StepResult(outputs=outputs)


def remove_zone(zone: str, kube: Kube, context: ApplyContext) -> None:
    with _REMOVAL:
        before = read_corefile(kube) or ""
        if (after := without_zone(before, zone)) != before:
            _write(after, kube, context.tools.now(), context.cancel)


def read_corefile(kube: Kube) -> str | None:
    found = kube.get("v1", "ConfigMap", "kube-system", "coredns")
    return None if found is None else str((found.get("data") or {}).get(_KEY, ""))


def _write(corefile: str, kube: Kube, time_s: float, cancel: Cancel) -> None:
    """Save the Corefile, roll CoreDNS and wait up to a minute. The old pod serves meanwhile."""
    kube.patch("v1", "ConfigMap", "kube-system", "coredns", {"data": {_KEY: corefile}})
    if kube.get("apps/v1", "Deployment", "kube-system", "coredns") is None:
        return
    stamp = {_RESTART_ANNOTATION: f"{time_s:.0f}"}
    change = {"spec": {"template": {"metadata": {"annotations": stamp}}}}
    kube.patch("apps/v1", "Deployment", "kube-system", "coredns", change)
    condition, left = parse_condition("available"), 60.0
    while left > 0 and not cancel.wait(0.2):
        now = kube.get("apps/v1", "Deployment", "kube-system", "coredns")
        if now is not None and evaluate_condition(condition, [now]).state is WaitState.MET:
            return
        left -= 0.2
