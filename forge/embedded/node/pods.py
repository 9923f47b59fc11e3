"""Pod readiness, availability and condition helpers. No I/O."""

import copy
from datetime import UTC, datetime

from forge.embedded.api.machinery.values import Json, dig


def is_finished(pod: Json) -> bool:
    return dig(pod, "status", "phase") in ("Succeeded", "Failed")


def is_ready(pod: Json) -> bool:
    return condition(pod, "Ready").get("status") == "True"


def condition(document: Json, kind: str) -> Json:
    """Return the condition of type *kind*, or {}."""
    found: Json = next((c for c in dig(document, "status", "conditions") or [] if c.get("type") == kind), {})
    return found


def available_in_s(pod: Json, minimum_s: int, now: datetime) -> float | None:
    """Return the seconds until the pod meets minReadySeconds, or None if it is not ready."""
    if not is_ready(pod):
        return None
    if not minimum_s:
        return 0
    since = parse_timestamp(condition(pod, "Ready").get("lastTransitionTime"))
    return max(0.0, minimum_s - (now - since).total_seconds()) if since else 0


def parse_timestamp(text: str | None) -> datetime | None:
    """Return the UTC time of a field such as `2027-01-04T16:00:00Z`, or None if it is unset."""
    return datetime.strptime(text, "%Y-%m-%dT%H:%M:%SZ").replace(tzinfo=UTC) if text else None


def deep_copy(document: Json) -> Json:
    return copy.deepcopy(document)
