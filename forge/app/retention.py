"""Find out which named volumes a `down` deletes, and remember those that it keeps."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from forge.app.compose_volumes import names_after_down_v
from forge.app.lab import LocatedLab
from forge.errors import ForgeError
from forge.plan.services.volumes import KEEP, VolumeClaims, is_named_volume
from forge.plan.values import Key, Observed, Plan, Recorded, RecordPhase
from forge.state import kept_data
from forge.state.model import State


@dataclass(frozen=True, slots=True)
class Retention:
    """Says which named volumes a `down` deletes. By default, it deletes those without `keep`.

    Attributes:
        deletes_declared: True for `down -v`, which also deletes the declared volumes that a plain `down`
            keeps, such as those of a Compose file. A volume still stays if forge.yaml itself marks it `keep`,
            or if something else protects it, such as `external`.
        older: For the cleanup after `test`: the names of the volumes from before the test. Older volumes
            stay, and those that the test created are deleted, even with `keep`.
    """

    deletes_declared: bool = False
    older: frozenset[str] | None = None


AS_DECLARED = Retention()


def spared_volumes(
    lab: LocatedLab, state: State, observed: Mapping[Key, Observed], retention: Retention
) -> dict[Key, str]:
    """Return the named volumes that this `down` keeps, each with the reason to show to the user.

    The reason is empty for a volume that is kept simply because forge.yaml asks for it.
    """
    volumes = {key: live for key, live in observed.items() if is_named_volume(key)}
    if retention.older is not None:
        older = [key for key, live in volumes.items() if live.made_by != state.owner.environment_id]
        older += [key for key in volumes if key.name in retention.older]
        return dict.fromkeys(older, "it is older than this test")

    disposable = [key for key, live in volumes.items() if not live.kept]
    newly_kept, why = _newly_kept(lab, disposable)
    spared = {key: "" for key, live in volumes.items() if live.kept} | dict.fromkeys(newly_kept, why)
    if not retention.deletes_declared or not spared:
        return spared
    claims = _claims(lab, state, observed)
    reasons = {key: claims.why_spared(volumes[key]) for key in spared}
    return {key: reason for key, reason in reasons.items() if reason}


def _claims(lab: LocatedLab, state: State, observed: Mapping[Key, Observed]) -> VolumeClaims:
    """Collect which files declare each volume and which other labs use it, for `down -v`.

    Raises ConfigErrors if the lab's files do not load, since `down -v` cannot decide without them.
    """
    loaded = lab.load()
    declared = loaded.environment.spec.volumes
    kept_by_file = set()
    for index, volume in enumerate(declared):
        if volume.keep and not loaded.source.is_from_compose(("spec", "volumes", index, "keep")):
            kept_by_file.add(volume.name)
    external: set[str] = set()
    for project in loaded.compose_projects:
        external.update(project.external_volumes)

    other_users = {}
    for record in kept_data.of_other_folders(lab.state_dir):
        for live in observed.values():
            if live.made_by and record.made_by.get(live.id) == live.made_by:
                other_users[live.id] = f"the lab in {record.root}"
    for live in observed.values():
        if live.owner != state.owner:
            other_users |= dict.fromkeys(live.volumes.values(), f"{live.key} of another lab")
    return VolumeClaims(
        declared={volume.name for volume in declared},
        kept_by_file=kept_by_file,
        external=external,
        own_ids=_own_ids(lab, state),
        other_users=other_users,
        other_names=names_after_down_v(lab, observed),
    )


def _own_ids(lab: LocatedLab, state: State) -> set[str]:
    earlier = kept_data.read(lab.state_dir)
    return {state.owner.environment_id, *(earlier.own_ids if earlier else ())}


def state_of_kept(lab: LocatedLab) -> State | None:
    """Return an empty state with which `down -v` can delete the data that an earlier `down` kept.

    Return None if no data was kept.
    """
    earlier = kept_data.read(lab.state_dir)
    if earlier is None:
        return None
    state = lab.store.read_or_new(earlier.environment)
    return replace(state, runtime=earlier.runtime, kept=lab.store.kept())


def with_earlier_data(lab: LocatedLab, state: State) -> State:
    """Return the state with records added for the volumes and keys that an earlier `down` kept.

    Data that this lab has used since then already has a record.
    """
    earlier = kept_data.read(lab.state_dir)
    if earlier is None or (earlier.environment, earlier.runtime) != (state.owner.environment, state.runtime):
        return state
    for text, name in earlier.names.items():
        key = Key.parse(text)
        if key not in state.resources:
            state = state.with_record(Recorded(key, RecordPhase.CREATED, name, KEEP))
    return state


def remember_kept(
    lab: LocatedLab,
    state: State,
    plan: Plan,
    observed: Mapping[Key, Observed],
    retention: Retention,
    compose_names: dict[str, set[str]],
) -> None:
    own_ids = _own_ids(lab, state)
    names = {}
    made_by = {}
    for change in plan.kept:
        live = observed[change.key]
        if is_named_volume(live.key):
            is_given_up = retention.deletes_declared and live.made_by not in own_ids
            if not is_given_up:
                names[str(live.key)] = live.id
                made_by[live.id] = live.made_by
        elif live.key in state.resources:
            names[str(live.key)] = state.resources[live.key].name
    record = kept_data.KeptData(
        root=str(lab.root),
        environment=state.owner.environment,
        runtime=state.runtime,
        names=names,
        made_by=made_by,
        own_ids=own_ids.intersection(made_by.values()),
        compose_names=compose_names,
    )
    kept_data.write(lab.state_dir, record)


def existing_volumes(lab: LocatedLab) -> frozenset[str]:
    """Return the names of the embedded runtime's volumes that exist in the lab's state directory.

    `test` needs this list beforehand, because these volumes have no label that says who created them.
    """
    return frozenset(path.name.partition(".")[0] for path in lab.state_dir.glob("volumes/*"))


def _newly_kept(lab: LocatedLab, volumes: Collection[Key]) -> tuple[set[Key], str]:
    """Return the *volumes* that the user has marked `keep` in forge.yaml since the last `up`, and a reason.

    If forge.yaml does not load but contains the word `keep` or `include`, all of *volumes* are returned, to
    be safe. The reason explains that case to the user, and is otherwise empty.
    """
    if not volumes:
        return set(), ""
    try:
        declared = lab.load().environment.spec.volumes
    except ForgeError:
        word = _word_that_may_keep(lab.config)
        if word is None:
            return set(), ""
        return set(volumes), f"{lab.config.name} mentions `{word}` and does not load"
    kept_in_file = {Key("volume", volume.name) for volume in declared if volume.keep}
    return kept_in_file.intersection(volumes), ""


def _word_that_may_keep(config: Path) -> str | None:
    try:
        text = config.read_bytes()
    except OSError:
        return None
    found = re.search(rb"\bkeep\b|\binclude(?=\W*:)", text)
    return None if found is None else found[0].decode()
