"""Find out which named volumes a `down` deletes, and remember those that it keeps."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from forge.app.compose_volumes import names_after_down_v, names_to_remember
from forge.app.lab import LocatedLab
from forge.errors import ForgeError
from forge.plan.runtimes import traits_of
from forge.plan.services.volumes import (
    Kept,
    VolumeClaims,
    has_test_suffix,
    is_named_volume,
    retention_at_down,
    retention_of,
)
from forge.plan.values import Key, Observed, Plan, Recorded, RecordPhase
from forge.state import kept_data
from forge.state.kept_data import KeptData
from forge.state.location import is_gone
from forge.state.model import State
from forge.text import text_of
from praxis_frozen import Frozen


class Retention(Frozen):
    """Says which named volumes a `down` deletes.

    By default, those are the ones with `keep: false`, and those that tests made beside kept data.

    Attributes:
        deletes_declared: True for `down -v`, which also deletes the volumes that a plain `down` keeps. A
            volume still stays if forge.yaml itself gives it `keep: true`, or if something else protects it,
            such as `external`.
        takes_over: True if `down -v` also deletes the volumes that another folder has kept.
        only: For `down -v SERVICE`, the only volumes that may be deleted.
        ends_tests: True for the cleanup of a lab that tests started, which deletes the volumes that it made.
        deletes_shared: True if that includes the volumes to which forge.yaml gives `keep: true`.
    """

    deletes_declared: bool = False
    takes_over: bool = False
    only: frozenset[Key] | None = None
    ends_tests: bool = False
    deletes_shared: bool = False

    def removes_tests(self, state: State) -> bool:
        """Whether this `down` discards what tests have made, and so must leave all else as they found it."""
        return bool(state.test_suffix) or (self.ends_tests and state.test_suffix is not None)

    def covers(self, volume: Key) -> bool:
        return self.only is None or volume in self.only


AS_DECLARED = Retention()


def spared_volumes(
    lab: LocatedLab, state: State, observed: Mapping[Key, Observed], retention: Retention
) -> dict[Key, str]:
    """Return the named volumes that this `down` keeps, each with the reason to show to the user.

    The reason is empty for a volume that is kept simply because this is a plain `down`.
    """
    named = {key: live for key, live in observed.items() if is_named_volume(key)}
    # Tests' own volumes need no further check: their names show whose they are.
    volumes = {key: live for key, live in named.items() if not has_test_suffix(live.id, state.test_suffix)}
    if not volumes:
        return {}
    if retention.ends_tests and state.test_suffix is not None:
        return _spared_after_tests(lab, state, volumes, retention)

    declared, doubt = _declared_retention(lab)
    other_users = _other_users(lab, state, observed, retention)
    spared = {}
    for key, live in volumes.items():
        kept = retention_at_down(live.fingerprint, declared.get(key))
        is_unwanted = retention.deletes_declared or kept is Kept.UNTIL_DOWN
        if kept is Kept.ALWAYS or not is_unwanted or live.id in other_users:
            spared[key] = ""
        elif doubt:
            spared[key] = doubt
    if retention.deletes_declared and spared:
        claims = _claims(lab, state, observed, retention, other_users)
        reasons = {key: claims.why_spared(volumes[key]) for key in spared}
        spared = {key: reason for key, reason in reasons.items() if reason}
    return spared | {key: "" for key in volumes if not retention.covers(key)}


def _spared_after_tests(
    lab: LocatedLab, state: State, volumes: Mapping[Key, Observed], retention: Retention
) -> dict[Key, str]:
    try:
        shared = set() if retention.deletes_shared else lab.load().protected_volumes
    except ForgeError:
        shared = {key.name for key, live in volumes.items() if live.fingerprint == Kept.ALWAYS}
    spared = {}
    for key, live in volumes.items():
        is_made_here = key in state.resources and bool(state.resources[key].at)
        if key in state.older_than_tests or not is_made_here or live.made_by != state.owner.environment_id:
            spared[key] = "it is older than this test"
        elif key.name in shared:
            spared[key] = ""
    return spared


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
    own_ids = {state.owner.environment_id}
    own_ids.update(one.made_by for one in _record(lab, state).volumes.values() if one.is_own)
    for record in _inherited(lab, state.owner.environment, retention):
        own_ids.update(
            one.made_by for one in record.volumes.values() if one.is_own or one.kept is Kept.UNTIL_DOWN_V
        )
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
    if retention.removes_tests(state) or not state.runtime:
        return state
    earlier = _record(lab, state)
    names = _volumes_of_other_paths(lab, state, retention) if retention.deletes_declared else {}
    for key, name in (names | earlier.actual_names()).items():
        if key not in state.resources:
            kept = earlier.volumes[name].kept if name in earlier.volumes else Kept.ALWAYS
            state = state.with_record(Recorded(key, RecordPhase.CREATED, name, kept))
    return state


def _volumes_of_other_paths(lab: LocatedLab, state: State, retention: Retention) -> dict[Key, str]:
    """Return the actual names of the declared volumes that a lab of this name has kept under another path."""
    if traits_of(state.runtime).has_volumes:
        names: dict[Key, str] = {}
        for record in _inherited(lab, state.owner.environment, retention):
            if record.runtime == state.runtime:
                names |= record.actual_names()
    else:
        names = {Key("volume", name): str(lab.state_dir / "volumes" / name) for name in existing_volumes(lab)}
    declared, _ = _declared_retention(lab) if names else ({}, "")
    return {key: name for key, name in names.items() if key in declared}


def unseen_volumes(
    lab: LocatedLab, state: State, observed: Mapping[Key, Observed], retention: Retention
) -> list[str]:
    """Return the actual names of this folder's kept volumes that a `down` of this lab does not deal with.

    Those are the volumes of another runtime or lab name, and those that a lab of tests has left alone. Their
    generated secrets must stay.
    """
    names = {str(lab.state_dir / "volumes" / name) for name in existing_volumes(lab)}
    for record in kept_data.own(lab.state_dir):
        is_this_lab = (record.environment, record.runtime) == (state.owner.environment, state.runtime)
        if traits_of(record.runtime).has_volumes and (retention.removes_tests(state) or not is_this_lab):
            names.update(record.volumes)
    return sorted(names - {live.id for live in observed.values()})


def forgotten_volumes(
    lab: LocatedLab, state: State, observed: Mapping[Key, Observed], retention: Retention
) -> list[str]:
    """Return the actual names of the recorded volumes that no longer exist, and that this `down` forgets.

    Only `down -v` forgets an embedded volume. Until then, `up` says that its data is gone.
    """
    if not state.runtime or retention.removes_tests(state):
        return []
    record = _record(lab, state)
    gone = record.volumes.keys() - {live.id for live in observed.values() if record.has(live)}
    gone = {name for name in gone if retention.covers(Key("volume", record.volumes[name].name))}
    if traits_of(state.runtime).has_volumes:
        return sorted(gone)
    return sorted(name for name in gone if retention.deletes_declared and not Path(name).exists())


def remember_kept(
    lab: LocatedLab,
    state: State,
    plan: Plan,
    observed: Mapping[Key, Observed],
    retention: Retention,
    secrets: Mapping[str, str],
) -> None:
    """Update the folder's record of kept data, once a `down` has carried out its plan.

    *secrets* has the digests of the lab's secrets, for a volume that has no record yet.
    """
    kept = {change.key: observed[change.key] for change in plan.kept}
    removed = [observed[action.change.key] for action in plan.actions if is_named_volume(action.change.key)]
    compose_names = names_to_remember(lab, kept, is_down_v=retention.deletes_declared)
    record = _record(lab, state)
    record.forget([*forgotten_volumes(lab, state, observed, retention), *(live.id for live in removed)])
    for key, live in kept.items():
        recorded = state.resources.get(key)
        is_unused = recorded is not None and not recorded.at  # `with_earlier_data` records no time
        if not is_named_volume(key):
            if recorded is not None:
                record.others[key] = recorded.name
        elif record.has(live) or not is_unused:
            new_secrets = {} if record.has(live) else secrets
            record.remember(live, state.owner.environment_id, new_secrets, compose_names[key.name])
    kept_data.write(lab.state_dir, record)
    if removed:
        kept_data.disown_others(lab.state_dir, removed)


def existing_volumes(lab: LocatedLab) -> frozenset[str]:
    """Return the names of the embedded runtime's volumes that exist in the lab's state directory."""
    return frozenset(path.name.partition(".")[0] for path in lab.state_dir.glob("volumes/*"))


def _declared_retention(lab: LocatedLab) -> tuple[dict[Key, Kept], str]:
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
        text = text_of(config.read_bytes(), "replace")
    except OSError:
        return None
    found = re.search(r"\bkeep\b|\binclude(?=\W*:)", text)
    return None if found is None else found[0]
