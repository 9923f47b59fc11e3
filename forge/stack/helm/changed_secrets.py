"""Warn when helm changes a value of a Secret in a release that has a volume claim.

Many charts generate a password each time that they are rendered. A database that has set up its volume keeps
the first one, and then refuses its clients.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from forge.errors import ForgeError
from forge.notes import WarningNote
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.stack.helm.history import hook_objects, ordinary_objects, record_of
from forge.stack.helm.kept_data import secret_data, storage_of
from forge.stack.objects.other_labs import revisions
from forge.stack.task import StepTask


@contextmanager
def warning_of_changed_secrets(task: StepTask, release: HelmRelease) -> Iterator[None]:
    """Warn of the release's Secrets that change during the block, also if it fails."""
    before = _live_secrets(release, task.kube)
    try:
        yield
    finally:
        with suppress(ForgeError):  # the block's own error says more about a cluster that does not answer
            for warning in _warnings(before, release, task):
                task.context.note(WarningNote(f"{task.key}: {warning}"))
                task.context.suspects.append((task.key, warning))


def _live_secrets(release: HelmRelease, kube: Kube) -> dict[ObjectRef, Object]:
    """Return the data of the existing Secrets that the release's latest revisions have."""
    refs: list[ObjectRef] = []
    for revision in revisions(release, kube):
        refs += _rendered_secrets(record_of(revision))
        if revision["metadata"]["labels"]["status"] == "deployed":
            break
    return {ref: _live_data(ref, kube) for ref in dict.fromkeys(refs)}


def _live_data(secret: ObjectRef, kube: Kube) -> Object:
    with suppress(ForgeError):  # a chart may name a namespace that the user cannot read
        return (kube.get(*secret.address) or {}).get("data") or {}
    return {}


def _warnings(before: dict[ObjectRef, Object], release: HelmRelease, task: StepTask) -> Iterator[str]:
    changed = {}
    for ref, old in before.items():
        new = _live_data(ref, task.kube)
        if replaced := {key: value for key, value in old.items() if new.get(key, value) != value}:
            changed[ref] = replaced
    if not changed or not storage_of(release, task.kube):
        return
    records = list(map(record_of, revisions(release, task.kube)))
    for ref, old in changed.items():
        where = _where_kept(ref, old, records, task.cluster)
        yield (
            f"helm has changed {', '.join(sorted(old))} in Secret {ref.namespace}/{ref.name}, and the "
            f"volumes of release {release.name} may need the old value; {where}"
        )


def _where_kept(ref: ObjectRef, old: Object, records: Sequence[Object], cluster: str) -> str:
    """Name the revision that has a Secret's *old* values. *records* are helm's, newest first."""
    with_old, with_older = [], []
    for record in records:
        data = _rendered_secrets(record).get(ref, {})
        if old.items() <= data.items():
            with_old.append(record["version"])
        elif with_old and old.keys() <= data.keys():
            with_older.append(record["version"])
    if not with_old:
        return "no stored revision has it"
    release = records[0]
    command = f"helm get all {release['name']} --namespace {release['namespace']} --revision {with_old[0]}"
    # A password that is generated in every run has changed before, and the volume has the first.
    older = f", and revision {with_older[-1]} an earlier one" if with_older else ""
    access = f"with the kubeconfig from `praxis-forge cluster kubeconfig {cluster}`"
    return f"revision {with_old[0]} still has it (`{command}`, {access}){older}"


def _rendered_secrets(record: Object) -> dict[ObjectRef, Object]:
    hooks = (*hook_objects(record, "install"), *hook_objects(record, "upgrade"))
    return secret_data((*hooks, *ordinary_objects(record)))
