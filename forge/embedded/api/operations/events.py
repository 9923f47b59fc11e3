"""Convert Events between core/v1 and events.k8s.io/v1, which name their fields differently."""

from forge.embedded.api.machinery.values import Json

# (core name, events.k8s.io name)
_RENAMED = (
    ("involvedObject", "regarding"),
    ("message", "note"),
    ("source", "deprecatedSource"),
    ("firstTimestamp", "deprecatedFirstTimestamp"),
    ("lastTimestamp", "deprecatedLastTimestamp"),
    ("count", "deprecatedCount"),
    ("reportingComponent", "reportingController"),
)


def to_events_group(document: Json) -> Json:
    """Convert a core Event to events.k8s.io/v1."""
    renamed = _rename(document, "events.k8s.io/v1", dict(_RENAMED))
    return {k: v for k, v in renamed.items() if v or k not in ("reportingController", "reportingInstance")}


def to_core(document: Json) -> Json:
    """Convert an events.k8s.io/v1 Event to the stored core form."""
    return _rename(document, "v1", {other: core for core, other in _RENAMED})


def _rename(document: Json, api_version: str, names: dict[str, str]) -> Json:
    renamed = {names.get(key, key): value for key, value in document.items()}
    renamed["apiVersion"] = api_version
    return renamed
