"""Read the conditions in an object's status, for `wait` steps and for readiness."""

from forge.plan.objects import Object
from praxis_frozen import Frozen

NOT_OBSERVED = "the controller has not observed its latest generation"


class StatusCondition(Frozen):
    """One condition in an object's status. With `is_stale`, it is about an older generation."""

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


def all_conditions(obj: Object) -> list[StatusCondition]:
    """Return an object's `status.conditions`, and the conditions nested in its status's lists.

    An HTTPRoute, for example, has conditions for each entry of `status.parents`.
    """
    found = conditions_of(obj)
    for entries in status_of(obj).values():
        for entry in entries if isinstance(entries, list) else ():
            if isinstance(entry, dict):
                found += conditions_of(obj, entry)
    return found


def without_stale_status(obj: Object) -> Object:
    """Return the object with any status or condition emptied that describes an older generation."""

    def current(value: object, name: str) -> object:
        if isinstance(value, list):
            return [current(item, name) for item in value]
        if not isinstance(value, dict):
            return value
        if name == "conditions" and _is_behind(value, obj):
            return {}
        return {key: current(inner, key) for key, inner in value.items()}

    if not status_of(obj):
        return obj
    return obj | {"status": {} if is_status_stale(obj) else current(obj["status"], "status")}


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
    if not isinstance(seen, int) or not isinstance(generation, int):
        return False
    if seen + 1 == generation and _has_status_raised_generation(obj):
        return False
    return seen < generation


def _has_status_raised_generation(obj: Object) -> bool:
    """Whether an operator's own status update may be what last raised a resource's generation.

    If a CRD has no status subresource, the API server raises `metadata.generation` on status writes too, so
    that even a current `observedGeneration` is one behind. This is assumed if `managedFields` shows such a
    status write that is no older than the last edit of `spec`.
    """
    reported_at = ""
    edited_at = ""
    for entry in obj["metadata"].get("managedFields") or ():
        fields = entry.get("fieldsV1") or {}
        written_at = entry.get("time") or ""
        is_report = not {"f:conditions", "f:observedGeneration"}.isdisjoint(fields.get("f:status") or ())
        if is_report and not entry.get("subresource"):
            reported_at = max(reported_at, written_at)
        elif "f:spec" in fields:
            edited_at = max(edited_at, written_at)
    may_be_custom = "." in obj.get("apiVersion", "")
    return may_be_custom and bool(reported_at) and reported_at >= edited_at
