"""Keep the DNS zones that Forge has marked in CoreDNS's Corefile out of a patch of that ConfigMap. No I/O.

A patch can only replace the Corefile's whole text, which would erase the zones.
"""

from collections.abc import Sequence
from typing import Any

from forge.plan.objects import Object, ObjectRef
from forge.stack.corefile import CONFIG_MAP, KEY, has_marked_zones, with_marked_zones_of, without_marked_zones
from forge.threads import IMPORT_LOCK

_POINTER = f"/data/{KEY}"


def without_own_zones(live: Object) -> Object:
    corefile = _corefile_with_zones(live)
    return live | {"data": live["data"] | {KEY: without_marked_zones(corefile)}} if corefile else live


def keeping_own_zones(change: Object | Sequence[Any], live: Object) -> Object | Sequence[Any]:
    """Return a patch that treats an object as if it had no marked zones, and then adds them again."""
    corefile = _corefile_with_zones(live)
    if not corefile:
        return change

    users_text = without_marked_zones(corefile)

    def with_zones(text: object) -> object:
        if text == users_text:
            return corefile
        return with_marked_zones_of(corefile, text or "") if isinstance(text, str | None) else text

    if isinstance(change, dict):
        data = change.get("data")
        if not isinstance(data, dict) or KEY not in data:
            return change
        return change | {"data": data | {KEY: with_zones(data[KEY])}}

    with IMPORT_LOCK:
        import jsonpatch
        from jsonpointer import JsonPointerException, resolve_pointer

    operations = [{"op": "add", "path": _POINTER, "value": users_text}, *change]
    try:
        text = resolve_pointer(jsonpatch.apply_patch(live, operations), _POINTER, None)
    except jsonpatch.JsonPatchException, JsonPointerException, TypeError:
        return operations  # the server refuses them too
    return [*operations, {"op": "add", "path": _POINTER, "value": with_zones(text)}]


def _corefile_with_zones(live: Object) -> str:
    """Return the Corefile if the object is CoreDNS's ConfigMap and has marked zones, and otherwise ""."""
    if ObjectRef.of(live).identity != CONFIG_MAP.identity:
        return ""
    corefile: str = (live.get("data") or {}).get(KEY, "")
    return corefile if has_marked_zones(corefile) else ""
