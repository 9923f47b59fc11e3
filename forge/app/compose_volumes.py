"""Track which of Compose's volumes a lab's volume stands for.

A variable can give a volume another name under Compose, which then has two volumes where the lab has one.
So each run records the name that it means, and `down -v` gives up only the name that it means itself.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace

from forge.app.lab import Lab
from forge.errors import ForgeError
from forge.plan.data import UNKNOWN_NAME, is_named_volume
from forge.plan.values import Key, Observed
from forge.spec.problems import ConfigErrors
from forge.state import kept_data
from forge.state.overrides import read_overrides


def held_names(lab: Lab, observed: Mapping[Key, Observed]) -> dict[str, set[str]]:
    """Return, for each named volume that exists, the volumes of Compose whose data it holds."""
    earlier = kept_data.read(lab.state_dir)
    in_this_lab = {}
    with suppress(ForgeError):  # `down` must work with a damaged file
        in_this_lab = read_overrides(lab.state_dir).volume_names
    held = {}
    for key in filter(is_named_volume, observed):
        live = observed[key]
        if key.name in in_this_lab:
            held[key.name] = in_this_lab[key.name]
        elif earlier and earlier.made_by.get(live.id) == live.made_by:
            held[key.name] = earlier.compose_names.get(key.name, {UNKNOWN_NAME})
        else:
            held[key.name] = {UNKNOWN_NAME}
    return held


def note_use(
    lab: Lab, meant: Mapping[str, str], planned: Collection[Key], observed: Mapping[Key, Observed]
) -> dict[str, set[str]]:
    """Return what the *planned* volumes hold once a run has used them under the *meant* names.

    It also updates the record of an earlier `down`, which would otherwise mislead if the state is lost.
    """
    used = [volume for volume in meant if Key("volume", volume) in planned]
    if not used:
        return {}
    held = held_names(lab, observed)
    names = {volume: {meant[volume], *held.get(volume, ())} for volume in used}
    earlier = kept_data.read(lab.state_dir)
    if earlier and not names.items() <= earlier.compose_names.items():
        earlier.compose_names.update(names)
        kept_data.write(lab.state_dir, earlier)
    return names


def names_after_down_v(lab: Lab, observed: Mapping[Key, Observed]) -> dict[str, set[str]]:
    """Return what each named volume must still hold. Raises ConfigErrors."""
    held = held_names(lab, observed)
    if not held:
        return {}
    loaded = lab.load()
    meant = loaded.compose_volume_names
    try:
        meant_by_shell = _without_overruled_variables(lab).load().compose_volume_names
    except ConfigErrors:  # Compose would refuse the shell's values, so they name no other volume
        meant_by_shell = meant
    with_own_name: set[str] = set()
    for project in loaded.compose_projects:
        with_own_name.update(project.volumes_with_name)

    remaining = {}
    for volume, names in held.items():
        given_up = set() if volume in with_own_name else {UNKNOWN_NAME}
        if volume in meant and meant[volume] == meant_by_shell.get(volume):
            given_up.add(meant[volume])
        remaining[volume] = names - given_up
    return remaining


def _without_overruled_variables(lab: Lab) -> Lab:
    """Return the lab as Compose would read it, for which no earlier `--set` wins over the shell."""
    given = dict(lab.options.inputs)
    overruled = [name for name in lab.overrides().inputs if name in os.environ and name not in given]
    inputs = (*lab.options.inputs, *((name, None) for name in overruled))
    return replace(lab, options=replace(lab.options, inputs=inputs))
