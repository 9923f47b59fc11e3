"""Read the configured times from a running lab."""

import durationpy

from e2e.bounds import LabTimings
from e2e.lab.grid_lab import CONTROL, EAST, NETWORK, US, GridLab, LabUnavailable
from e2e.lab.kube import GRID, LEASE, Object


def read_timings(lab: GridLab) -> LabTimings:
    """Read a running lab's configured times, such as health check intervals and overlay age limits.

    They come from the grid's resources and the edge's effective configuration. Raises LabUnavailable.
    """
    control = lab.kube(CONTROL)
    try:
        network = (control.get(f"{GRID}/gridnetworks/{NETWORK}") or {})["spec"]
        providers = lab.kube(EAST).items(f"{GRID}/inferenceproviders")
        max_age_s = lab.read_overlay().max_age_s or 0.0
        return LabTimings(
            detection_s=max(_detection_s(provider["spec"]["healthCheck"]) for provider in providers),
            hold_down_s=_seconds(network["admissionPolicy"]["pressure"]["recoveryHoldDown"]),
            lease_s=(control.get(LEASE) or {})["spec"]["leaseDurationSeconds"],
            max_age_s=max_age_s,
            stale_after_s=min([max_age_s, *_age_limits(lab.admin(US, "/config").json())]),
        )
    except (KeyError, ValueError) as error:
        raise LabUnavailable(f"cannot read the lab's timings: missing or invalid {error}") from error


def _detection_s(check: Object) -> float:
    return int(check["failureThreshold"]) * (_seconds(check["interval"]) + _seconds(check["timeout"]))


def _age_limits(config: Object) -> list[float]:
    policies = [f.get("overlay_age", {}) for chain in config["filter_chains"] for f in chain["filters"]]
    keys = ("not_ready_after_seconds", "expires_after_seconds")
    return [policy[key] for policy in policies for key in keys if policy.get(key)]


def _seconds(duration: str) -> float:
    return durationpy.from_str(duration).total_seconds()
