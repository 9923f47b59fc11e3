"""Work out how long a pod must hang before Kubernetes stops sending it requests. No I/O."""

import math

from forge.plan.objects import Object
from praxis_frozen import Frozen

_LONGEST_HOLD_S = 60.0
_MARGIN_S = 5.0
"""The time for a Service to drop an unready pod, and for enough requests to succeed without it."""


class ProbeHold(Frozen):
    """The hold that a fault on one of several pods, or on a node, needs.

    Attributes:
        needed_s: The `--hold` after which the readiness probe has noticed a frozen pod, or 0 without a probe.
        default_s: How long a sweep holds the fault by itself, or 0 for the usual time.
        too_short: The start of the note for an outage under a shorter hold.
    """

    needed_s: float = 0.0
    default_s: float = 0.0
    too_short: str = "its readiness probe cannot notice"


def probe_hold(kind: str, pod: Object) -> ProbeHold:
    """Return the hold for a pause of one pod of a workload of this kind, given the pod's spec.

    A sweep waits that long only for a Deployment, and only if no liveness probe restarts the pod meanwhile.
    A StatefulSet's pod may be a leader, whose long absence causes a failover.
    """
    readiness = [one["readinessProbe"] for one in pod["containers"] if one.get("readinessProbe")]
    liveness = [one["livenessProbe"] for one in pod["containers"] if one.get("livenessProbe")]
    if not readiness:
        return ProbeHold()
    needed_s = math.ceil(min(map(_latest_verdict_s, readiness)) + _MARGIN_S)
    hold_s = min(needed_s, _LONGEST_HOLD_S)
    may_be_killed = any(_earliest_verdict_s(probe) <= hold_s for probe in liveness)
    return ProbeHold(needed_s, hold_s if kind == "Deployment" and not may_be_killed else 0.0)


def _earliest_verdict_s(probe: Object) -> float:
    """Return when a probe fails for good, if the pod freezes just before one of its checks."""
    timeout_s = probe.get("timeoutSeconds") or 1
    failures = probe.get("failureThreshold") or 3
    # A check begins only when the one before it has timed out.
    interval_s = max(_period_s(probe), timeout_s)
    return float((failures - 1) * interval_s + timeout_s)


def _latest_verdict_s(probe: Object) -> float:
    return _period_s(probe) + _earliest_verdict_s(probe)


def _period_s(probe: Object) -> float:
    return float(probe.get("periodSeconds") or 10)
