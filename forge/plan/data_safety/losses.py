"""Describe the data that each change of a plan deletes. The deletion policy allows only these losses."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Final

from forge.plan.objects import FILE, ObjectRef, StepOutput
from forge.plan.resources import ServiceResource
from forge.plan.runtimes import traits_of
from forge.plan.values import Change, Key, Loss, Observed, Recorded, Verb

_KINDS_WITH_DATA: Final = frozenset(
    {
        ("", "PersistentVolumeClaim"),
        ("", "PersistentVolume"),
        ("", "Namespace"),
        ("apiextensions.k8s.io", "CustomResourceDefinition"),
    }
)
_RENDERING_STEPS: Final = ("-template-file", "-kubeconfig")
"""The key suffixes of the steps whose output files the next `up` can generate again."""
_SHOWN_FILES: Final = 3


def holds_data(ref: ObjectRef) -> bool:
    """Return True for a PersistentVolumeClaim, PersistentVolume, Namespace or CustomResourceDefinition.

    Deleting an object of these kinds may delete stored data.
    """
    group, kind, _, _ = ref.identity
    return (group, kind) in _KINDS_WITH_DATA


def object_loss(ref: ObjectRef) -> Loss:
    if ref.kind == "CustomResourceDefinition":
        return Loss(str(ref), f"may delete {ref} with all its resources")
    return Loss(str(ref), f"may delete the data in {ref}")


def file_name(path: str) -> str:
    return f"file {path}"


def undo_name(output: StepOutput) -> str:
    return f"undo command {output.name.rpartition('/')[2][:8]}"


def output_loss(step: Key, output: StepOutput) -> Loss | None:
    """Return the data loss from cleaning up a removed step's file or undo command, or None.

    Deleting a file that a command wrote counts as a loss, and so does running an undo command. A rendered
    template, a kubeconfig or a DNS zone does not, because the next `up` can make it again.
    """
    if output.is_undo:
        return Loss(undo_name(output), "its undo command may delete data")
    if output.kind == FILE and not step.name.endswith(_RENDERING_STEPS):
        return Loss(file_name(output.name), f"deletes the file {output.name}")
    return None


def has_layers(runtime: str) -> bool:
    """Return True if a service's files outside its mounts are only a container's disposable layer.

    That is not so on the embedded runtime. It has no anonymous volumes and ignores VOLUME, so those files may
    include a database.
    """
    return traits_of(runtime).runs_images


def covered_files(files: Iterable[str], successor: ServiceResource) -> list[str]:
    """Return those of an embedded service's own *files* that a mount of its successor takes the place of.

    The successor gets all the others.
    """
    targets = [PurePosixPath("/", mount.target) for mount in successor.mounts]
    return [path for path in files if any(map(PurePosixPath(path).is_relative_to, targets))]


def list_files(paths: Sequence[str]) -> str:
    listed = ", ".join(paths[:_SHOWN_FILES])
    if len(paths) > _SHOWN_FILES:
        listed += f" and {len(paths) - _SHOWN_FILES} more"
    return listed


def service_loss(change: Change, files: Iterable[str], runtime: str) -> Loss | None:
    """Return the loss of the *files* that a service wrote outside its mounts, or None if there are none."""
    paths = tuple(sorted(files))
    if not paths:
        return None
    in_layer = paths if has_layers(runtime) else ()
    phrase = f"deletes what it wrote outside its volumes: {list_files(paths)}"
    loss = Loss(str(change.key), phrase, layer_files=in_layer, is_routine=bool(in_layer))
    if change.verb is Verb.UPDATE:
        return replace(loss, phrase=f"if it must be replaced, that {phrase}", is_conditional=True)
    return loss


def resource_loss(key: Key, live: Observed) -> Loss | None:
    """Return the data loss from deleting a cluster, volume, certificate authority or generated secret.

    Returns None for other kinds, for a resource that Forge keeps instead of deleting, and for a cluster whose
    creation never finished.
    """
    is_unfinished_cluster = key.traits.is_cluster and not live.id
    if not key.traits.data_loss or live.kept or is_unfinished_cluster:
        return None
    return Loss(str(key), key.traits.data_loss)


def with_losses(
    changes: Iterable[Change],
    observed: Mapping[Key, Observed],
    recorded: Mapping[Key, Recorded],
    found: Mapping[Key, Iterable[Loss]],
) -> Iterator[Change]:
    """Yield each change with a description of the data that the change deletes.

    *found* has the losses that were found by inspecting the lab.
    """
    for change in changes:
        key = change.key
        losses = list(found.get(key, ()))
        if change.verb in (Verb.REMOVE, Verb.REPLACE) and key in observed:
            losses.extend(filter(None, [resource_loss(key, observed[key])]))
        # The last run refused these deletions, and this plan lists them so that `--delete-data` covers them.
        # They are conditional, because the user may have undone the edit.
        if change.verb is not Verb.KEEP and key in recorded:
            named = {loss.name for loss in losses}
            refused = [name for name in recorded[key].refused if name not in named]
            losses.extend(Loss(name, f"may delete {name}", is_conditional=True) for name in refused)
        yield replace(change, losses=tuple(losses))
