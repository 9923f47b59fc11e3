"""Store what a `patch` step has overwritten.

The original values may be secret, and are needed after the step has left forge.yaml. So they are in a file
beside the lab's secrets, and the state records only that file's name. The name is derived from the patch, so
a step that only moves keeps its file.
"""

import hmac
import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

import msgspec

from forge.errors import OperationFailed
from forge.plan.interfaces.files import Files
from forge.plan.objects import PATCH, StepOutput
from forge.plan.resources import StepResource
from forge.plan.values import Recorded
from forge.stack.patches.added_items import AddedItem
from forge.stack.patches.overwrites import Overwrite, items_shown_by

FOLDER = "secrets/_patches"
"""The folder of the saved patches, relative to the state directory."""


@dataclass(slots=True, repr=False)
class PatchedObject:
    """One object that a patch has reached.

    Attributes:
        address: Its API version, kind, namespace and name.
        overwrites: The fields that the patch has changed, with the values that they had before any patch.
        ceded: The fields that a later step has set since. `old` is that step's value.
        covered: The fields in which this patch has replaced the value of another patch. `old` is that value.
        added: The named items that a JSON patch has added to lists.
    """

    address: tuple[str, str, str, str]
    overwrites: list[Overwrite] = field(default_factory=list)
    ceded: list[Overwrite] = field(default_factory=list)
    covered: list[Overwrite] = field(default_factory=list)
    added: list[AddedItem] = field(default_factory=list)


@dataclass(slots=True, repr=False)
class SavedPatch:
    """A patch and its objects, by UID."""

    body: Any
    objects: dict[str, PatchedObject] = field(default_factory=dict)


def output_of(resource: StepResource, fields: object) -> StepOutput:
    """Return the file of a patch with these *fields*. The hash is keyed, because they may hold a password."""
    text = json.dumps([resource.cluster, fields], sort_keys=True)
    name = hmac.digest(resource.key, text.encode(), "sha256").hex()[:32]
    return StepOutput(PATCH, f".forge/{FOLDER}/{name}")


def leftovers_of(cluster: str) -> StepOutput:
    """Return the file of the added items that stayed when a cluster's patches were taken back.

    Such an item stays if it has gained fields. An edited patch that still adds it inherits it from here.
    """
    return StepOutput(PATCH, f".forge/{FOLDER}/left-in-{cluster}")


def added_to(uid: str, patches: Iterable[SavedPatch | None]) -> list[AddedItem]:
    """Return the items that these patches have added to one object."""
    entries = [patch.objects[uid] for patch in patches if patch is not None and uid in patch.objects]
    return [item for entry in entries for item in entry.added]


def outputs_in(records: Iterable[Recorded], cluster: str) -> Iterator[StepOutput]:
    for record in records:
        if record.key.cluster == cluster:
            yield from (output for output in record.outputs if output.kind == PATCH)


def others_in(
    records: Iterable[Recorded], cluster: str, own: StepOutput, files: Files
) -> dict[StepOutput, SavedPatch]:
    """Return the saved patches of a cluster, apart from *own*."""
    loaded = {output: load(output, files) for output in outputs_in(records, cluster) if output != own}
    return {output: patch for output, patch in loaded.items() if patch is not None}


def save(patch: SavedPatch, output: StepOutput, files: Files) -> None:
    files.write(output.name, msgspec.json.encode(patch), 0o600)


def load(output: StepOutput, files: Files) -> SavedPatch | None:
    """Return a saved patch, or None if it has no file. Raises OperationFailed FG0882 for a damaged one."""
    files = files.unwatched()
    if not files.exists(output.name):
        return None
    try:
        patch = msgspec.json.decode(files.read(output.name), type=SavedPatch)
    except msgspec.DecodeError:
        raise OperationFailed(
            "FG0882",
            "cannot read what a patch has overwritten",
            why=f"{files.path(output.name)} is damaged",
            hint="delete that file; the patched fields then keep their values when the step is removed",
        ) from None
    for entry in patch.objects.values():
        entry.added = entry.added or items_shown_by(entry.overwrites, patch.body)
    return patch
