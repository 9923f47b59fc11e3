"""Keep `up` from mounting a kept volume with the wrong password, or one that another folder has kept.

A database keeps the password with which it set up its volume. So `up` records which generated secrets each
volume's services got, outside the lab's folder; see forge/state/kept_data.py.
"""

import shlex
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from forge.app.reconcile.prepare import PreparedPlan
from forge.errors import UsageError
from forge.plan.data_safety.deletion_policy import DeletionPolicy
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.reports.run import RunOutcome
from forge.plan.runtimes import traits_of
from forge.plan.services.volumes import Kept, has_test_suffix, is_named_volume
from forge.plan.values import Desired, Key, Observed, Owner, Phase
from forge.spec.lifetime import Lifetime
from forge.stack.order.service_env import secret_path
from forge.state import kept_data
from forge.state.kept_data import KeptData
from forge.state.location import is_gone
from forge.state.model import State
from forge.state.overrides import read_overrides
from forge.threads import IMPORT_LOCK
from praxis_frozen import Frozen

TAKE_OVER = "--take-over"


class _Reused(Frozen):
    """An existing volume that a plan mounts, with the record of the folder that had it last.

    Attributes:
        secrets: The recorded digests of those generated secrets that its services still get, by name.
        other_folder: The folder that has kept the volume, if that is another one and still exists.
    """

    live: Observed
    record: KeptData
    secrets: Mapping[str, str]
    other_folder: str


def rejection(prepared: PreparedPlan, policy: DeletionPolicy, *, takes_over: bool) -> UsageError | None:
    """Return the error FG0879 if the plan mounts a volume that does not fit this folder's lab, or None."""
    up_command = policy.up_command
    if not (takes_over or policy.deletes_data) and (gone := _gone_volumes(prepared)):
        return UsageError(
            "FG0879",
            f"the data of {', '.join(str(one.key) for one in gone)} is gone",
            why="\n".join(f"an earlier lab kept it in {one.name}, which no longer exists" for one in gone),
            hint="`git clean` deletes the embedded runtime's volumes with .forge. Put the folder back from a "
            f"backup, or start empty with `{up_command} {TAKE_OVER}`. "
            "`praxis-forge down -v` also forgets it, and deletes the lab's other volumes",
            changed=False,
        )
    for volume in _reused(prepared):
        key = volume.live.key
        discard = _discard_advice(prepared, volume)
        if volume.other_folder and not takes_over:
            return UsageError(
                "FG0879",
                f"{key} holds the data of another folder's lab",
                why=f"the lab in {volume.other_folder} has the same name, and has kept {volume.live.id}",
                hint=f"for volumes of its own, run `{up_command} --name {_free_name(prepared)}`; "
                f"to take that data over, run `{up_command} {TAKE_OVER}`; {discard}",
                changed=False,
            )
        lost = _lost_secrets(prepared, volume)
        if lost and not (takes_over or policy.deletes_data):
            return UsageError(
                "FG0879",
                f"{key} may need a generated secret that is gone",
                why=f"its services got {', '.join(f'secret/{name}' for name in lost)}, "
                "and would now get another value",
                hint=f"put the old value back in {', '.join(map(secret_path, lost))}; "
                f"to use the data with a new one, run `{up_command} {TAKE_OVER}`; {discard}",
                changed=False,
            )
    return None


def _gone_volumes(prepared: PreparedPlan) -> list[Desired]:
    """Return the embedded volumes that an earlier lab has kept, and that the plan would create anew."""
    lab, plan = prepared.lab, prepared.plan
    missing = [plan.desired[key] for key in _volumes(prepared) if key not in prepared.observed]
    if not missing or traits_of(plan.runtime).has_volumes:
        return []
    recorded = prepared.state.resources if prepared.state else {}
    kept = kept_data.of_lab(lab.state_dir, lab.root, plan.environment, plan.runtime).volumes
    lab_id = prepared.state.owner.environment_id if prepared.state else ""
    gone = []
    for volume in missing:
        if volume.name not in kept or volume.fingerprint == Kept.UNTIL_DOWN:
            continue
        # A sweep deletes the volumes of its own lab between rounds.
        if kept[volume.name].made_by != lab_id and volume.key not in recorded:
            gone.append(volume)
    return gone


def _free_name(prepared: PreparedPlan) -> str:
    return f"{prepared.plan.environment[:20].rstrip('-')}-2"


def _discard_advice(prepared: PreparedPlan, volume: _Reused) -> str:
    runtime = prepared.plan.runtime
    if volume.live.key.name not in prepared.desired_state.loaded.protected_volumes:
        command = "praxis-forge down -v" + (f" {TAKE_OVER}" if volume.other_folder else "")
    else:
        program = [runtime, "volume", "rm"] if traits_of(runtime).has_volumes else ["rm", "-r"]
        command = shlex.join([*program, volume.live.id])
        if prepared.state is not None and prepared.state.resources:
            command = f"praxis-forge down && {command}"
    return f"to delete the data, run `{command}`"


def _reused(prepared: PreparedPlan) -> Iterator[_Reused]:
    lab = prepared.lab
    existing = [prepared.observed[key] for key in _volumes(prepared) if key in prepared.observed]
    if not existing:
        return
    records = kept_data.own(lab.state_dir) + kept_data.others(lab.state_dir)
    for live in existing:
        record = next((one for one in records if one.has(live)), None)
        if record is not None:
            given = _given_secrets(prepared, live.key)
            secrets = {name: one for name, one in record.volumes[live.id].secrets.items() if name in given}
            is_elsewhere = record.root != str(lab.root) and not is_gone(record.root)
            is_in_use_here = prepared.state is not None and live.key in prepared.state.resources
            yield _Reused(live, record, secrets, record.root if is_elsewhere and not is_in_use_here else "")


def _volumes(prepared: PreparedPlan) -> list[Key]:
    return list(filter(is_named_volume, prepared.plan.desired))


def _given_secrets(prepared: PreparedPlan, volume: Key) -> set[str]:
    """Return the names of the generated secrets that the planned services which mount *volume* get."""
    names: set[str] = set()
    for key, desired in prepared.plan.desired.items():
        needs = {need.key for need in desired.needs}
        if key.kind == "service" and volume in needs:
            names.update(need.name for need in needs if need.kind == "secret")
    return names


def _lost_secrets(prepared: PreparedPlan, volume: _Reused) -> list[str]:
    """Return the secrets of a volume for which its services would get another generated value.

    A value that the user has written is their choice.
    """
    adapters = prepared.factories.adapters(prepared.plan.runtime)
    present = secret_digests(adapters, volume.secrets)
    lost = []
    for name, digest in sorted(volume.secrets.items()):
        if name in present:
            is_lost = present[name] not in (digest, kept_data.USERS_VALUE)
        else:
            is_lost = not adapters.files.unwatched().exists(secret_path(name))
        if is_lost:
            lost.append(name)
    return lost


def secret_digests(adapters: LabAdapters, names: Collection[str]) -> dict[str, str]:
    """Return the digest of each of these secrets that is intact, or `USERS_VALUE` if the user wrote it."""
    if not names:
        return {}
    found = adapters.material.observe(Owner("", ""), [Key("secret", name) for name in names])
    intact = [live for live in found.values() if live.phase is Phase.PRESENT]
    return {live.key.name: kept_data.USERS_VALUE if live.kept else live.id for live in intact}


def take_over_secrets(prepared: PreparedPlan) -> None:
    """Copy the generated secrets of another folder's volumes to this lab, for `--take-over`."""
    for volume in _reused(prepared):
        if volume.record.state_dir not in ("", str(prepared.lab.state_dir)):
            with IMPORT_LOCK:
                from forge.host.key_material import copy_secret

            for name in volume.secrets:
                copy_secret(name, Path(volume.record.state_dir), prepared.lab.state_dir)


def record_use(prepared: PreparedPlan, state: State) -> None:
    """Record that this folder has the plan's volumes, and which generated secrets their services got.

    *state* is the lab's state after the run. A volume that tests made for themselves is not recorded.
    """
    lab, owner, plan = prepared.lab, state.owner, prepared.plan
    used = [plan.desired[key] for key in _volumes(prepared) if key in state.resources]
    used = [volume for volume in used if not has_test_suffix(volume.name, state.test_suffix)]
    if not used:
        return
    record = kept_data.of_lab(lab.state_dir, lab.root, owner.environment, plan.runtime)
    before = dict(record.volumes)
    reused = list(_reused(prepared))
    record.forget([volume.name for volume in used])
    record.volumes |= {one.live.id: one.record.volumes[one.live.id] for one in reused}
    adapters = prepared.factories.adapters(plan.runtime)
    compose_names = read_overrides(lab.state_dir).volume_names
    for volume in used:
        key = volume.key
        new = Observed(key, owner, None, Phase.PRESENT, id=volume.name, made_by=owner.environment_id)
        live = replace(prepared.observed.get(key, new), fingerprint=volume.fingerprint)
        secrets = secret_digests(adapters, _given_secrets(prepared, key))
        record.remember(live, owner.environment_id, secrets, compose_names.get(key.name, ()))
    if record.volumes != before:
        kept_data.write(lab.state_dir, record)
        kept_data.disown_others(lab.state_dir, [one.live for one in reused])


def advise_on_failed_jobs(prepared: PreparedPlan, outcome: RunOutcome, owner: Owner) -> None:
    """Name `down -v` in the error of each job that has failed beside a volume which an earlier lab filled.

    Jobs run again after `down`, and one such as `createdb` fails on the data of its first run.
    """
    desired = prepared.plan.desired
    jobs = [key for key in outcome.failed if key.kind == "service" and key in desired]
    jobs = [key for key in jobs if desired[key].lifetime is not Lifetime.SERVER]
    if not jobs:
        return
    older = set()
    for one in _reused(prepared):
        if one.record.volumes[one.live.id].made_by != owner.environment_id:
            older.add(one.live.key)
    for key in _volumes(prepared):
        if key in prepared.observed and prepared.observed[key].made_by != owner.environment_id:
            older.add(key)
    protected = prepared.desired_state.loaded.protected_volumes
    volumes = ", ".join(str(key) for key in sorted(older) if key.name not in protected)
    if not volumes:
        return
    for key in jobs:
        error = outcome.failed[key]
        advice = f"it may have failed on the data that `down` kept in {volumes}: "
        advice += "to start empty, run `praxis-forge down -v`"
        error.hint = f"{error.hint}; {advice}" if error.hint else advice
