"""Find out which named volumes a `down` deletes, and remember those that it keeps."""

import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from forge.app.compose_volumes import names_after_down_v
from forge.app.lab import LocatedLab
from forge.errors import ForgeError
from forge.frozen import Frozen
from forge.plan.runtimes import traits_of
from forge.plan.services.volumes import (
    DEFAULT,
    DISPOSABLE,
    KEEP,
    VolumeClaims,
    is_named_volume,
    retention_at_down,
    retention_of,
)
from forge.plan.values import Key, Observed, Plan, Recorded, RecordPhase
from forge.state import kept_data
from forge.state.kept_data import KeptData
from forge.state.location import is_gone
from forge.state.model import State


class Retention(Frozen):
    """Says which named volumes a `down` deletes. By default, those with `keep: false`, and those of tests.

    Attributes:
        deletes_declared: True for `down -v`, which also deletes the volumes that a plain `down` keeps. A
            volume still stays if forge.yaml itself gives it `keep: true`, or if something else protects it,
            such as `external`.
        takes_over: True if `down -v` also deletes the volumes that another folder has kept.
        older: For the cleanup after `test`: the names of the volumes from before the test. Older volumes
            stay, and those that the test created are deleted, even with `keep`.
    """

    deletes_declared: bool = False
    takes_over: bool = False
    older: frozenset[str] | None = None


AS_DECLARED = Retention()


def spared_volumes(
    lab: LocatedLab, state: State, observed: Mapping[Key, Observed], retention: Retention
) -> dict[Key, str]:
    """Return the named volumes that this `down` keeps, each with the reason to show to the user.

    The reason is empty for a volume that is kept simply because this is a plain `down`.
    """
    volumes = {key: live for key, live in observed.items() if is_named_volume(key)}
    if not volumes:
        return {}
    made_here = {key for key, live in volumes.items() if live.made_by == state.owner.environment_id}
    if retention.older is not None:
        older = [key for key, live in volumes.items() if Path(live.id).name in retention.older]
        return dict.fromkeys([*older, *(volumes.keys() - made_here)], "it is older than this test")

    declared, doubt = _declared_retention(lab)
    other_users = _other_users(lab, state, observed, retention)
    spared = {}
    for key, live in volumes.items():
        setting = retention_at_down(live.fingerprint, declared.get(key))
        is_of_tests = state.test_suffix is not None and key in made_here
        is_unwanted = retention.deletes_declared or is_of_tests or setting == DISPOSABLE
        if setting == KEEP or not is_unwanted or live.id in other_users:
            spared[key] = ""
        elif doubt and not is_of_tests:
            spared[key] = doubt
    if not retention.deletes_declared or not spared:
        return spared
    claims = _claims(lab, state, observed, retention, other_users)
    reasons = {key: claims.why_spared(volumes[key]) for key in spared}
    return {key: reason for key, reason in reasons.items() if reason}


def _claims(
    lab: LocatedLab,
    state: State,
    observed: Mapping[Key, Observed],
    retention: Retention,
    other_users: Mapping[str, str],
) -> VolumeClaims:
    """Collect which files declare each volume and which labs have made it, for `down -v`.

    Raises ConfigErrors if the lab's files do not load, since `down -v` cannot decide without them.
    """
    loaded = lab.load()
    external: set[str] = set()
    for project in loaded.compose_projects:
        external.update(project.external_volumes)
    own_ids = {state.owner.environment_id, *_record(lab, state).own_ids}
    for record in _inherited(lab, state.owner.environment, retention):
        own_ids |= record.own_ids
        own_ids.update(record.made_by[name] for name in record.by_default)
    return VolumeClaims(
        declared={volume.name for volume in loaded.environment.spec.volumes},
        kept_by_file=loaded.protected_volumes,
        external=external,
        own_ids=own_ids,
        other_users=other_users,
        other_names=names_after_down_v(lab, observed),
    )


def _other_users(
    lab: LocatedLab, state: State, observed: Mapping[Key, Observed], retention: Retention
) -> dict[str, str]:
    """Describe who else has kept or mounts each volume, by the volume's actual name."""
    inherited = _inherited(lab, state.owner.environment, retention)
    users: dict[str, str] = {}
    for record in kept_data.others(lab.state_dir):
        if record not in inherited:
            users |= {live.id: f"the lab in {record.root}" for live in observed.values() if record.has(live)}
    for live in observed.values():
        if live.owner != state.owner:
            users |= dict.fromkeys(live.volumes.values(), f"{live.key} of another lab")
    return users


def _inherited(lab: LocatedLab, environment: str, retention: Retention) -> list[KeptData]:
    """Return the records of other folders whose volumes `down -v` may delete, as their folder is gone."""
    records = [one for one in kept_data.others(lab.state_dir) if one.environment == environment]
    return [one for one in records if retention.takes_over or is_gone(one.root)]


def _record(lab: LocatedLab, state: State) -> KeptData:
    return kept_data.of_lab(lab.state_dir, lab.root, state.owner.environment, state.runtime)


def state_of_kept(lab: LocatedLab, retention: Retention) -> State | None:
    """Return an empty state with which `down -v` can delete the data that an earlier `down` kept.

    Return None if no data was kept.
    """
    found = [(one.environment, one.runtime) for one in kept_data.own(lab.state_dir)]
    with suppress(ForgeError):
        name = lab.load().environment.metadata.name
        inherited = [one for one in _inherited(lab, name, retention) if traits_of(one.runtime).has_volumes]
        found += [(name, one.runtime) for one in inherited]
        # The record of a lab that has moved is under its old path.
        if existing_volumes(lab):
            found.append((name, "embedded"))
    if not found:
        return None
    environment, runtime = found[0]
    return replace(lab.store.read_or_new(environment), runtime=runtime, kept=lab.store.kept())


def with_earlier_data(lab: LocatedLab, state: State, retention: Retention) -> State:
    """Return the state with records added for the volumes and keys that an earlier `down` kept.

    Data that this lab has used since then already has a record. A lab of tests gets none, so that it leaves
    kept data alone.
    """
    if state.test_suffix or not state.runtime:
        return state
    earlier = _record(lab, state)
    names = _volumes_of_other_paths(lab, state, retention) if retention.deletes_declared else {}
    names |= {Key.parse(text): name for text, name in earlier.names.items()}
    for key, name in names.items():
        if key not in state.resources:
            setting = DEFAULT if name in earlier.by_default else KEEP
            state = state.with_record(Recorded(key, RecordPhase.CREATED, name, setting))
    return state


def _volumes_of_other_paths(lab: LocatedLab, state: State, retention: Retention) -> dict[Key, str]:
    """Return the actual names of the declared volumes that a lab of this name has kept under another path."""
    if traits_of(state.runtime).has_volumes:
        names: dict[Key, str] = {}
        for record in _inherited(lab, state.owner.environment, retention):
            if record.runtime == state.runtime:
                names |= {Key.parse(text): name for text, name in record.names.items()}
    else:
        names = {Key("volume", name): str(lab.state_dir / "volumes" / name) for name in existing_volumes(lab)}
    declared, _ = _declared_retention(lab) if names else ({}, "")
    return {key: name for key, name in names.items() if key in declared}


def unseen_volumes(lab: LocatedLab, state: State, observed: Mapping[Key, Observed]) -> list[str]:
    """Return the actual names of this folder's kept volumes that a `down` of this lab does not deal with.

    Those are the volumes of another runtime or lab name, and those that a lab of tests has left alone. Their
    generated secrets must stay.
    """
    names = {str(lab.state_dir / "volumes" / name) for name in existing_volumes(lab)}
    for record in kept_data.own(lab.state_dir):
        is_this_lab = (record.environment, record.runtime) == (state.owner.environment, state.runtime)
        if traits_of(record.runtime).has_volumes and (state.test_suffix or not is_this_lab):
            names.update(record.made_by)
    return sorted(names - {live.id for live in observed.values()})


def remember_kept(
    lab: LocatedLab,
    state: State,
    plan: Plan,
    observed: Mapping[Key, Observed],
    compose_names: dict[str, set[str]],
    secrets: dict[str, str],
    *,
    unseen: Collection[str],
) -> None:
    """Update the folder's record of kept data after a complete `down`.

    Args:
        secrets: The digests of the lab's secrets, for a volume whose record has none.
        unseen: The result of `unseen_volumes`.
    """
    record = _record(lab, state)
    kept = [observed[change.key] for change in plan.kept]
    record.keep_only({*unseen, *(live.id for live in kept if record.has(live))})
    for live in kept:
        recorded = state.resources.get(live.key)
        is_unused = recorded is not None and not recorded.at  # `with_earlier_data` records no time
        if not is_named_volume(live.key):
            if recorded is not None:
                record.names[str(live.key)] = recorded.name
        elif not is_unused and live.id not in record.made_by:
            record.names[str(live.key)] = live.id
            record.made_by[live.id] = live.made_by
            record.own_ids |= {live.made_by} & {state.owner.environment_id}
            record.secrets[live.id] = secrets
            if live.fingerprint == DEFAULT:
                record.by_default.add(live.id)
    record.compose_names = (record.compose_names if state.test_suffix else {}) | compose_names
    kept_data.write(lab.state_dir, record)
    removed = [observed[action.change.key] for action in plan.actions if is_named_volume(action.change.key)]
    if removed:
        kept_data.disown_others(lab.state_dir, removed)


def existing_volumes(lab: LocatedLab) -> frozenset[str]:
    """Return the names of the embedded runtime's volumes that exist in the lab's state directory.

    `test` needs this list beforehand, because these volumes have no label that says who created them.
    """
    return frozenset(path.name.partition(".")[0] for path in lab.state_dir.glob("volumes/*"))


def _declared_retention(lab: LocatedLab) -> tuple[dict[Key, str], str]:
    """Return the `keep` setting that forge.yaml now gives each volume, and a reason to doubt the records.

    There is a reason if forge.yaml does not load but contains the word `keep` or `include`, because the user
    may have protected a volume since the last `up`.
    """
    try:
        declared = lab.load().environment.spec.volumes
    except ForgeError:
        word = _word_that_may_keep(lab.config)
        return {}, "" if word is None else f"{lab.config.name} mentions `{word}` and does not load"
    return {Key("volume", volume.name): retention_of(volume.keep) for volume in declared}, ""


def _word_that_may_keep(config: Path) -> str | None:
    try:
        text = config.read_bytes()
    except OSError:
        return None
    found = re.search(rb"\bkeep\b|\binclude(?=\W*:)", text)
    return None if found is None else found[0].decode()
