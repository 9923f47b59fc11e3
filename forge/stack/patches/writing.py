"""Send a patch to the API server, or take one back, without disturbing the steps that applied its object.

Forge detects drift by who owns a field, and a patch would take its fields from the step or chart that set
them. So each write returns that ownership. The step then does not count as drifted, and its next apply still
removes a field that its manifest has dropped.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any

from forge.errors import OperationFailed
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import FIELD_MANAGER, Object, ObjectRef
from forge.stack.objects.handover import HELM_MANAGER
from forge.stack.objects.string_data import without_quoted_object, without_quoted_secrets
from forge.stack.patches.added_items import AddedItem
from forge.stack.patches.dns_zones import keeping_own_zones, without_own_zones
from forge.stack.patches.json_patch import Operation, first_failure, needed_operations
from forge.stack.patches.overwrites import Overwrite, overwrites, patchable, restored

MANAGER = "praxis-forge-patch"
_ATTEMPTS = 8
_REFUSED = "FG0735"
"""The server has judged a request, unlike one that got no answer or lacked a permission."""


def preview(kube: Kube, live: Object, body: Any, added: Collection[AddedItem]) -> Object:
    """Return the object as the patch would leave it, given the record of its items. Nothing is changed."""
    change = _change(kube, body, live, added)
    return _send(kube, live, change, dry_run=True) if change else live


def pending_overwrites(kube: Kube, live: Object, body: Any, added: Collection[AddedItem]) -> list[Overwrite]:
    """Return the fields of a live object that the patch would change."""
    return _with_latest(kube, live, lambda now: _differences(now, preview(kube, now, body, added))) or []


def write_patch(
    kube: Kube,
    live: Object,
    body: Any,
    added: Collection[AddedItem],
    on_change: Callable[[Object, Object, list[Overwrite]], None],
) -> None:
    """Patch an object.

    *on_change* gets the object, its patched form and the changes, before the write and again after it.
    """

    def attempt(before: Object) -> tuple[Object, Object]:
        previewed = preview(kube, before, body, added)
        expected = _differences(before, previewed)
        on_change(before, previewed, expected)
        if not expected:
            return before, before
        after = _send(kube, before, _change(kube, body, before, added))
        # A dry run does not allocate a port, for example.
        on_change(before, after, _differences(before, after))
        return before, after

    if written := _with_latest(kube, live, attempt):
        _return_ownership(kube, *written)


def write_originals(kube: Kube, live: Object, changes: Iterable[Overwrite]) -> None:
    """Put back the values that a patch has overwritten, where the fields still have the patch's values."""

    def attempt(before: Object) -> tuple[Object, Object]:
        present = patchable(before)
        wanted = restored(present, changes)
        operations = _replacements(present.pop("metadata"), wanted.pop("metadata"), "/metadata")
        operations += _replacements(present, wanted, "")
        return before, _send(kube, before, operations) if operations else before

    if written := _with_latest(kube, live, attempt):
        _return_ownership(kube, *written)


def _change(kube: Kube, body: Any, live: Object, added: Collection[AddedItem]) -> Any:
    def dry_run(operation: Operation) -> Object | None:
        try:
            return _send(kube, live, [operation], dry_run=True)
        except OperationFailed as error:
            if error.code == _REFUSED and not error.is_transient:
                return None
            raise

    if not isinstance(body, list):
        return body
    return needed_operations(body, without_own_zones(live), dry_run, added)


def _differences(before: Object, after: Object) -> list[Overwrite]:
    return list(overwrites(patchable(before), patchable(after)))


def _replacements(present: Object, wanted: Object, prefix: str) -> list[Object]:
    operations: list[Object] = []
    for key in present | wanted:
        if key not in wanted:
            operations.append({"op": "remove", "path": f"{prefix}/{key}"})
        elif wanted[key] != present.get(key):
            operations.append({"op": "add", "path": f"{prefix}/{key}", "value": wanted[key]})
    return operations


def _send(kube: Kube, live: Object, change: Object | Sequence[Any], *, dry_run: bool = False) -> Object:
    """Patch the given version of an object. The server refuses that if the object has changed since."""
    version = live["metadata"]["resourceVersion"]
    change = keeping_own_zones(change, live)
    if isinstance(change, dict):
        change = {**change, "metadata": {**(change.get("metadata") or {}), "resourceVersion": version}}
    else:
        change = [*change, {"op": "add", "path": "/metadata/resourceVersion", "value": version}]
    try:
        return kube.patch_as(ObjectRef.of(live), change, MANAGER, dry_run=dry_run)
    except OperationFailed as error:
        # The server does not say which operation of a JSON patch has failed.
        failure = "" if isinstance(change, dict) else first_failure(change, live)
        error.why = failure or without_quoted_object(without_quoted_secrets(error.why))
        raise


def _with_latest[T](kube: Kube, live: Object, attempt: Callable[[Object], T]) -> T | None:
    """Call *attempt*, and again if a controller has written the object meanwhile. None if it is gone."""
    for _ in range(_ATTEMPTS - 1):
        try:
            return attempt(live)
        except OperationFailed:
            latest = kube.get(*ObjectRef.of(live).address)
            if latest is None or latest["metadata"]["uid"] != live["metadata"]["uid"]:
                return None
            if latest["metadata"]["resourceVersion"] == live["metadata"]["resourceVersion"]:
                raise
            live = latest
    return attempt(live)


def _return_ownership(kube: Kube, before: Object, after: Object) -> None:
    appliers = _entries(before, by_appliers=True)
    if appliers == _entries(after, by_appliers=True):
        return

    def attempt(live: Object) -> Object:
        others = [entry for entry in _entries(live, by_appliers=False) if entry.get("manager") != MANAGER]
        return _send(
            kube, live, [{"op": "add", "path": "/metadata/managedFields", "value": appliers + others}]
        )

    _with_latest(kube, after, attempt)


def _entries(live: Object, *, by_appliers: bool) -> list[Object]:
    entries = live["metadata"].get("managedFields") or ()
    return [one for one in entries if (one.get("manager") in (FIELD_MANAGER, HELM_MANAGER)) is by_appliers]
