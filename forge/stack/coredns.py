"""Read and write CoreDNS's Corefile in a cluster, and wait for CoreDNS to load it.

The code that removes a forwarded DNS zone is here, and not in the `core-dns-forward` step, because that step
may be gone from forge.yaml by the time of the removal.
"""

import threading
from collections.abc import Callable, Iterable
from contextlib import suppress

from forge.errors import Unhealthy
from forge.notes import WarningNote
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import ObjectRef
from forge.retry import Deadline, poll_until
from forge.stack.corefile import CONFIG_MAP, KEY, with_zone_marked, without_zone
from forge.stack.readiness.conditions import WaitState, parse_condition
from forge.stack.readiness.pod_status import ConditionCheck

_RESTART_ANNOTATION = "dev.praxis.forge/corefile"
_DEPLOYMENT = ObjectRef("apps/v1", "Deployment", "kube-system", "coredns")
_ROLLOUT_S = 60.0
_REMOVAL = threading.Lock()
"""The lock for edits of a Corefile. Removed steps are cleaned up in parallel, and share one Corefile."""


def remove_zone(zone: str, kube: Kube, context: ApplyContext) -> None:
    with _REMOVAL:
        before = read_corefile(kube) or ""
        if (after := without_zone(before, zone)) != before:
            write_corefile(after, kube, context.tools.now())
            # The zone has already been removed, so it cannot be the reason why CoreDNS fails. That failure
            # must not block the step's removal.
            with suppress(Unhealthy):
                await_coredns(kube, context.cancel, context.progress)


def edit_corefile(edit: Callable[[str], str], kube: Kube, time_s: float) -> bool:
    """Edit the Corefile, if the cluster has one, and return whether it changed."""
    with _REMOVAL:
        before = read_corefile(kube)
        if before is None or (after := edit(before)) == before:
            return False
        write_corefile(after, kube, time_s)
        return True


def mark_zones(zones: Iterable[str], kube: Kube) -> None:
    """Mark those of the lab's zones that have no mark, as in a lab of 0.14.0. CoreDNS needs no restart."""
    with _REMOVAL:
        before = after = read_corefile(kube) or ""
        for zone in zones:
            after = with_zone_marked(after, zone)
        if after != before:
            kube.patch(*CONFIG_MAP.address, {"data": {KEY: after}})


def read_corefile(kube: Kube) -> str | None:
    found = kube.get(*CONFIG_MAP.address)
    return None if found is None else str((found.get("data") or {}).get(KEY, ""))


def write_corefile(corefile: str, kube: Kube, time_s: float) -> None:
    """Save the Corefile, and start a rolling restart of CoreDNS without waiting for it.

    The old pod serves meanwhile.
    """
    kube.patch(*CONFIG_MAP.address, {"data": {KEY: corefile}})
    if kube.get(*_DEPLOYMENT.address) is None:
        return
    # Two steps may edit the Corefile within one second, and each edit must start a rollout.
    stamp = {_RESTART_ANNOTATION: f"{time_s:.6f}"}
    change = {"spec": {"template": {"metadata": {"annotations": stamp}}}}
    kube.patch(*_DEPLOYMENT.address, change)


def await_coredns(kube: Kube, cancel: Cancel, progress: Progress) -> None:
    """Wait for CoreDNS to roll out.

    Raises Unhealthy FG0767 if its pods fail, and only warns if they are slow.
    """
    available = ConditionCheck(kube, parse_condition("available"))

    def pending() -> str:
        live = kube.get(*_DEPLOYMENT.address)
        if not live:
            return ""
        result = available.check([live])
        if result.state is WaitState.FAILED:
            what, hint = f"{_DEPLOYMENT} did not become available", "check the zone and its upstreams"
            raise Unhealthy(
                "FG0767", what, why=result.reason, hint=hint, changed=True, detail=available.diagnostics()
            )
        return result.reason

    if reason := poll_until(pending, Deadline(cancel, _ROLLOUT_S)):
        progress(WarningNote(f"CoreDNS has not loaded the new Corefile yet: {reason}"))
