"""Track the name that Docker Compose would give to each of a lab's volumes.

Other Compose files or variables can give the same lab volume another Compose name, and then mean other data.
A new volume has its Compose name as a label. Folders of the embedded runtime, volumes with a `size` and
some existing volumes lack that label, so the names are also recorded with the lab.
`forge.plan.compose.compose_volumes` decides when a changed name is refused.
"""

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from forge.app.lab import LocatedLab
from forge.errors import ForgeError, UsageError
from forge.plan.compose.compose_volumes import second_name_rejection, sharing_warning
from forge.plan.services.volumes import UNKNOWN_NAME, has_test_suffix, is_named_volume
from forge.plan.values import Desired, Key, Observed
from forge.spec.problems import ConfigErrors
from forge.state import kept_data
from forge.state.model import State
from forge.state.overrides import read_overrides

if TYPE_CHECKING:
    from forge.spec.load import Loaded


def held_names(lab: LocatedLab, observed: Mapping[Key, Observed]) -> dict[str, set[str]]:
    """Return, for each existing named volume of the lab, the names that Docker Compose uses for its data.

    A volume can have several, if the lab has run with different Compose files or variables. If neither a
    label nor a record gives a name, the volume has the placeholder `UNKNOWN_NAME`.
    """
    records = kept_data.own(lab.state_dir)
    in_this_lab = {}
    with suppress(ForgeError):  # `down` must work with a damaged file
        in_this_lab = read_overrides(lab.state_dir).volume_names
    held = {}
    for key in filter(is_named_volume, observed):
        live = observed[key]
        if live.compose_name:
            held[key.name] = {live.compose_name}
        elif key.name in in_this_lab:
            held[key.name] = in_this_lab[key.name]
        elif earlier := next((one.volumes[live.id] for one in records if one.has(live)), None):
            held[key.name] = set(earlier.compose_names) or {UNKNOWN_NAME}
        else:
            held[key.name] = {UNKNOWN_NAME}
    return held


def meant_names(loaded: Loaded, planned: Mapping[Key, Desired], state: State | None) -> dict[str, str]:
    """Return the Compose name of each planned volume, except those that tests made beside kept data."""
    meant = {}
    for volume, name in loaded.compose_volume_names.items():
        wanted = planned.get(Key("volume", volume))
        if wanted is not None and not has_test_suffix(wanted.name, state.test_suffix if state else None):
            meant[volume] = name
    return meant


def volume_under_second_name(
    lab: LocatedLab,
    loaded: Loaded,
    meant: Mapping[str, str],
    observed: Mapping[Key, Observed],
    note: Callable[[str], None],
) -> UsageError | None:
    """Return the error FG0961 if the Compose files now give an existing volume another name, or else None.

    Under Docker Compose, the other name would select other data. Some name changes are allowed, and at most
    cause a warning through *note*.
    """
    if not meant:
        return None
    with_own_name = _volumes_with_name(loaded)
    for volume, held in held_names(lab, observed).items():
        if volume not in meant:
            continue
        if rejection := second_name_rejection(volume, held, meant[volume]):
            return rejection
        if warning := sharing_warning(volume, held, meant[volume], has_own_name=volume in with_own_name):
            note(warning)
    return None


def require_recorded_names(lab: LocatedLab) -> None:
    """Raise UsageError FG0961 if the running lab mounts a volume whose Compose name has changed.

    This is for a test that reuses a running lab, and so skips the `up` that would check the names.
    """
    recorded = read_overrides(lab.state_dir).volume_names
    if not recorded:
        return
    # A test may reuse a running lab whose files do not load at the moment.
    with suppress(ConfigErrors):
        for volume, meant in lab.load().compose_volume_names.items():
            if rejection := second_name_rejection(volume, recorded.get(volume, ()), meant):
                raise rejection


def record_names(
    lab: LocatedLab, meant: Mapping[str, str], observed: Mapping[Key, Observed]
) -> dict[str, set[str]]:
    """Return the Compose names under which each volume has been used, with the one that is *meant* now."""
    held = held_names(lab, observed) if meant else {}
    return {volume: {name, *held.get(volume, ())} for volume, name in meant.items()}


def names_to_remember(
    lab: LocatedLab, kept: Mapping[Key, Observed], *, is_down_v: bool
) -> dict[str, set[str]]:
    """Return, for each volume that a `down` keeps, the names that Docker Compose uses for its data.

    After `down -v`, the name that the command's own Compose files use is dropped, unless it is the only one.
    """
    held = held_names(lab, kept)
    if not is_down_v:
        return held
    remaining = names_after_down_v(lab, kept)
    # A volume that is spared for another reason, such as `external`, still has the data of its last name.
    return {volume: remaining[volume] or names for volume, names in held.items()}


def names_after_down_v(lab: LocatedLab, observed: Mapping[Key, Observed]) -> dict[str, set[str]]:
    """Return, for each named volume, the Compose names whose data this `down -v` must keep.

    One volume of the lab can hold data under several Compose names, if the lab has run with different Compose
    files or variables. `down -v` gives up only the name that its own files mean. An empty set means that no
    name protects the volume. Raises ConfigErrors if the lab's files do not load.
    """
    held = held_names(lab, observed)
    if not held:
        return {}
    loaded = lab.load()
    meant = loaded.compose_volume_names
    try:
        meant_by_shell = _without_overruled_variables(lab).load().compose_volume_names
    except ConfigErrors:  # Compose would refuse the shell's values, so they name no other volume
        meant_by_shell = meant
    with_own_name = _volumes_with_name(loaded)

    remaining = {}
    for volume, names in held.items():
        given_up = set() if volume in with_own_name else {UNKNOWN_NAME}
        if volume in meant and meant[volume] == meant_by_shell.get(volume):
            given_up.add(meant[volume])
        remaining[volume] = names - given_up
    return remaining


def _volumes_with_name(loaded: Loaded) -> set[str]:
    names: set[str] = set()
    for project in loaded.compose_projects:
        names.update(project.volumes_with_name)
    return names


def _without_overruled_variables(lab: LocatedLab) -> LocatedLab:
    """Return a copy of the lab that ignores remembered `--set` values which the shell also sets.

    The copy reads its variables as Compose would, where the shell's environment wins.
    """
    given = dict(lab.options.inputs)
    overruled = [name for name in lab.overrides().inputs if name in os.environ and name not in given]
    inputs = (*lab.options.inputs, *((name, None) for name in overruled))
    return replace(lab, options=replace(lab.options, inputs=inputs))
