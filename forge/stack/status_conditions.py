"""Read the conditions in an object's status, for `wait` steps and for readiness."""

from __future__ import annotations

from dataclasses import dataclass

from forge.plan.objects import Object

NOT_OBSERVED = "the controller has not observed its latest generation"


@dataclass(frozen=True, slots=True)
class StatusCondition:
    """One condition. is_stale: it is about an older generation, and so proves nothing."""

    type: str
    status: str
    reason: str
    message: str
    is_stale: bool

    def says(self, value: str) -> bool:
        return not self.is_stale and self.status.lower() == value

    def __str__(self) -> str:
        if self.is_stale:
            return f"{self.type} refers to an older generation"
        because = ": ".join(filter(None, (self.reason, self.message)))
        text = f"{self.type} is {self.status}"
        return f"{text} ({because})" if because else text


def status_of(obj: Object) -> Object:
    status = obj.get("status")
    return status if isinstance(status, dict) else {}


def is_status_stale(obj: Object) -> bool:
    return _is_behind(status_of(obj), obj)


def conditions_of(obj: Object, part: Object | None = None) -> list[StatusCondition]:
    """Return the conditions of the object's status, or of a *part* of that status."""
    listed = (status_of(obj) if part is None else part).get("conditions")
    if not isinstance(listed, list):
        return []
    return [_read(one, obj) for one in listed if isinstance(one, dict) and one.get("type")]


def find_condition(obj: Object, name: str) -> StatusCondition | None:
    """Find a condition by its lowercase type."""
    return next((one for one in conditions_of(obj) if one.type.lower() == name), None)


def is_true(obj: Object, name: str) -> bool:
    found = find_condition(obj, name)
    return found is not None and found.says("true")


def _read(condition: Object, obj: Object) -> StatusCondition:
    return StatusCondition(
        type=str(condition["type"]),
        status=str(condition.get("status")),
        reason=str(condition.get("reason") or ""),
        message=str(condition.get("message") or ""),
        is_stale=is_status_stale(obj) or _is_behind(condition, obj),
    )


def _is_behind(report: Object, obj: Object) -> bool:
    seen = report.get("observedGeneration")
    metadata = obj.get("metadata")
    generation = metadata.get("generation") if isinstance(metadata, dict) else None
    return isinstance(seen, int) and isinstance(generation, int) and seen < generation
