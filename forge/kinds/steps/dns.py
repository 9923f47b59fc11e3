"""core-dns-forward: the cluster's own DNS forwards a zone."""

from __future__ import annotations

from forge.errors import OperationFailed
from forge.kinds.steps.task import StepResult, StepTask
from forge.spec.steps import CoreDnsForwardStep
from forge.stack.conditions import WaitState, evaluate_condition, parse_condition
from forge.stack.corefile import with_forward_zone

_KEY = "Corefile"
_RESTART_ANNOTATION = "dev.praxis.forge/corefile"


def core_dns_forward(work: StepTask, step: CoreDnsForwardStep) -> StepResult:
    """Changed only where it differs, and CoreDNS restarted only then. An embedded cluster has no DNS of
    its own: there is nothing to do, and it says so. Raises OperationFailed FG0746."""
    found = work.kube.get("v1", "ConfigMap", "kube-system", "coredns")
    if found is None:
        if work.resource.embedded:
            work.site.progress("the embedded cluster has no DNS of its own: nothing to forward")
            return StepResult()
        raise OperationFailed(
            "FG0746",
            f"{work.name}: the cluster has no CoreDNS",
            why="there is no ConfigMap kube-system/coredns",
            hint="the cluster's DNS is another one, or not up yet: wait for it by a `wait` step",
            changed=False,
        )
    before = str((found.get("data") or {}).get(_KEY, ""))
    after = with_forward_zone(before, step.zone, step.upstreams)
    if after != before:
        work.kube.patch("v1", "ConfigMap", "kube-system", "coredns", {"data": {_KEY: after}})
        _restart(work)
    return StepResult()


def _restart(work: StepTask) -> None:
    """A new pod with the new text; the old one serves until it is ready."""
    if work.kube.get("apps/v1", "Deployment", "kube-system", "coredns") is None:
        return
    stamp = {_RESTART_ANNOTATION: f"{work.site.tools.now():.0f}"}
    change = {"spec": {"template": {"metadata": {"annotations": stamp}}}}
    work.kube.patch("apps/v1", "Deployment", "kube-system", "coredns", change)
    condition, left = parse_condition("available"), 60.0
    while left > 0 and not work.until.wait(0.2):
        now = work.kube.get("apps/v1", "Deployment", "kube-system", "coredns")
        if now is not None and evaluate_condition(condition, [now]).state is WaitState.MET:
            return
        left -= 0.2
