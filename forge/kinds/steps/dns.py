"""The `core-dns-forward` step: forward a DNS zone from the cluster's CoreDNS."""

from __future__ import annotations

from forge.errors import OperationFailed
from forge.kinds.steps.task import StepResult, StepTask
from forge.spec.steps import CoreDnsForwardStep
from forge.stack.conditions import WaitState, evaluate_condition, parse_condition
from forge.stack.corefile import with_forward_zone

_KEY = "Corefile"
_RESTART_ANNOTATION = "dev.praxis.forge/corefile"


def core_dns_forward(task: StepTask, step: CoreDnsForwardStep) -> StepResult:
    """Update the Corefile and restart CoreDNS, if the zone's block differs.

    Skipped on embedded clusters, which have no DNS. Raises OperationFailed FG0746 if CoreDNS is missing.
    """
    found = task.kube.get("v1", "ConfigMap", "kube-system", "coredns")
    if found is None:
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
    before = str((found.get("data") or {}).get(_KEY, ""))
    after = with_forward_zone(before, step.zone, step.upstreams)
    if after != before:
        task.kube.patch("v1", "ConfigMap", "kube-system", "coredns", {"data": {_KEY: after}})
        _restart(task)
    return StepResult()


def _restart(task: StepTask) -> None:
    """Roll CoreDNS and wait up to a minute. The old pod serves until the new one is ready."""
    if task.kube.get("apps/v1", "Deployment", "kube-system", "coredns") is None:
        return
    stamp = {_RESTART_ANNOTATION: f"{task.context.tools.now():.0f}"}
    change = {"spec": {"template": {"metadata": {"annotations": stamp}}}}
    task.kube.patch("apps/v1", "Deployment", "kube-system", "coredns", change)
    condition, left = parse_condition("available"), 60.0
    while left > 0 and not task.deadline.wait(0.2):
        now = task.kube.get("apps/v1", "Deployment", "kube-system", "coredns")
        if now is not None and evaluate_condition(condition, [now]).state is WaitState.MET:
            return
        left -= 0.2
