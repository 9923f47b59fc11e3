"""Prevent two differently named Compose volumes from sharing one of a lab's volumes. No I/O.

With `name: ${STAGE}_data`, or with another project name, Compose has several volumes where a lab has one. A
test with STAGE=test would then delete the data of STAGE=dev. So a volume belongs to the name under which it
was created, and Forge refuses to use it under another.

Release 0.9.0 and earlier ones did not refuse this. Their volumes may hold the data of several names, or of
names that were never recorded. Such a volume stays shared, because nobody can separate its data any more.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace

from forge.errors import UsageError
from forge.notes import WarningNote
from forge.plan.resources import DiskResource
from forge.plan.services.volumes import UNKNOWN_NAME
from forge.plan.values import Desired, Key
from forge.spec.compose.project import lab_name


def with_compose_names(desired: Mapping[Key, Desired], names: Mapping[str, str]) -> dict[Key, Desired]:
    """Return the desired resources, with each volume in *names* given the name that Compose would use.

    *names* maps a volume's name in the lab to Compose's name for it, such as `shop_data`. A new volume gets
    that name as a label.
    """
    labelled = dict(desired)
    for key, volume in desired.items():
        if key.kind == "volume" and key.name in names:
            disk = volume.resource if isinstance(volume.resource, DiskResource) else DiskResource(0)
            labelled[key] = replace(volume, resource=replace(disk, compose_name=names[key.name]))
    return labelled


def is_shared(held: Collection[str]) -> bool:
    """Return True unless a lab's volume is known to hold the data of exactly one Compose volume.

    *held* has the names of the Compose volumes, such as `dev_data` and `test_data`, as which the volume has
    been used. An existing volume may have several names, or unknown ones; a new one has exactly one.
    """
    return len(held) != 1 or UNKNOWN_NAME in held


def second_name_rejection(volume: str, held: Collection[str], meant: str) -> UsageError | None:
    """Return the error FG0961 if a lab's volume holds one Compose volume's data and is wanted for another.

    That happens when `name: ${STAGE}_data` resolves to another name than before. Returns None if the volume
    has been used under that name, or if no name was recorded for it.

    Args:
        held: The Compose names whose data the volume already holds.
        meant: The Compose name under which this command would use it.
    """
    known = set(held) - {UNKNOWN_NAME}
    if not known or meant in known:
        return None
    first = min(known)
    return UsageError(
        "FG0961",
        f"volume/{volume} holds the data of Compose's volume {first!r}, and this command means {meant!r}",
        why="Compose would keep the two apart, but this lab has only one volume for both",
        hint=f"add `--name {lab_name(meant)[:24].rstrip('-')}` for a second lab with its own volumes, or "
        f"restore the variable or project name that gave {first!r}; with that restored, "
        "`praxis-forge down -v` deletes the data and frees the volume",
        changed=False,
    )


def sharing_warning(volume: str, held: Collection[str], meant: str, *, has_own_name: bool) -> str:
    """Return a warning if a lab's volume may hold the data of several Compose volumes, or else "".

    *held* has the names of the Compose volumes as which it has been used, and *meant* is the name that this
    command uses.

    A volume without a `name` in the Compose file changes its name only with the project's, which is rare. If
    nothing is known about such a volume, one warning is enough, and later commands are silent until a second
    name appears.
    """
    if not is_shared(held):
        return ""
    others = sorted(set(held) - {UNKNOWN_NAME, meant})
    if not others and meant in held and not has_own_name:
        return ""
    if others:
        what = f"it also holds the data of Compose's volume {others[0]!r}"
    else:
        what = "nothing shows which of Compose's volumes it holds"
    return WarningNote(
        f"volume/{volume} is used as {meant!r}, but stays shared between names, because {what}; "
        "see `praxis-forge explain FG0961`"
    )
