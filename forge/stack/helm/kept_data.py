"""Refuse a second installation of a Helm release that would delete its data, or lock the release out of it.

helm deletes and recreates a hook's objects each time that it runs the hook, and a chart may generate a new
password in each installation. A database that has set up its volume keeps the first password.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from forge import delete
from forge.errors import OperationFailed
from forge.plan.data_safety.losses import holds_data
from forge.plan.data_safety.ownership import annotation
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.stack.helm.history import hook_objects, ordinary_objects, record_of
from forge.stack.helm.passwords import is_secret, secret_data
from forge.stack.objects.handover import release_of
from forge.stack.objects.other_labs import revisions
from forge.stack.task import StepTask

_CLAIM = "PersistentVolumeClaim"
_WITH_POD_TEMPLATE = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job")


def reject_loss_of_hook_data(task: StepTask, release: HelmRelease, wanted: Object) -> None:
    """Raise OperationFailed FG0768 if helm would delete a hook object with data, such as a volume claim.

    *wanted* is helm's record of the second installation, from a dry run.
    """
    hooks = list(map(ObjectRef.of, live_hooks(wanted, task.kube, "install")))
    # helm never deletes a CRD, even if it is a hook.
    holding = [ref for ref in delete.with_data(hooks, task.kube) if ref.kind != "CustomResourceDefinition"]
    if holding:
        raise OperationFailed(
            "FG0768",
            f"helm release {release.namespace}/{release.name} must be installed again, which may delete data",
            why=f"helm deletes and creates a hook's objects each time: {_listed(holding)}",
            hint=discard_advice(holding, task.cluster),
        )


def reject_new_passwords(
    task: StepTask,
    release: HelmRelease,
    wanted: Object,
    find_generated: Callable[[], Iterable[ObjectRef]],
    render_upgrade: Callable[[], Object | None],
    upgrade: str,
) -> None:
    """Raise OperationFailed FG0768 if helm would replace a Secret that a volume's data may depend on.

    Args:
        wanted: helm's record of the second installation, from a dry run.
        find_generated: Returns the existing Secrets in which that installation would generate a value anew.
        render_upgrade: Returns helm's record of an upgrade from a dry run, or None if helm refuses one.
        upgrade: The helm command that finishes the release without its install hooks.
    """
    storage = storage_of(release, task.kube)
    if not storage:
        return
    hooks = [ObjectRef.of(live) for live in live_hooks(wanted, task.kube, "install") if is_secret(live)]
    generated = list(find_generated())
    if not hooks and not generated:
        return
    claims = claims_among(storage)
    ways = [discard_advice(storage, task.cluster)]
    upgraded = render_upgrade()
    is_upgrade_safe = upgraded is not None and _keeps_secrets(upgraded, hooks, generated, task.kube)
    if not hooks or (upgraded is not None and not is_upgrade_safe):
        ways.append(
            "to keep it, give the chart the Secret's present values, so that it generates none, "
            "and run `praxis-forge up` again"
        )
    if is_upgrade_safe:
        ways.append(
            f"to keep it and skip the install hooks, first run `{upgrade}` with the step's values, "
            f"and with the kubeconfig from `praxis-forge cluster kubeconfig {task.cluster}`"
        )
    raise OperationFailed(
        "FG0768",
        f"helm release {release.namespace}/{release.name} must be installed again, "
        "which may lock it out of its data",
        why=f"helm would replace {_listed([*hooks, *generated])}, "
        f"while {_listed(claims)} may still need the old password",
        hint="; ".join(ways),
    )


def storage_of(release: HelmRelease, kube: Kube) -> list[ObjectRef]:
    """Return the existing volume claims of a Helm release, after the objects that use or own them.

    Deleting all of these discards the release's data. The list is empty if the release has no claim.
    """
    manifests: dict[ObjectRef, Object] = {}
    for record in map(record_of, reversed(revisions(release, kube))):
        for manifest in (*hook_objects(record, "install"), *ordinary_objects(record)):
            manifests[ObjectRef.of(manifest)] = manifest
    return storage_among(manifests, kube)


def storage_among(manifests: Mapping[ObjectRef, Object], kube: Kube) -> list[ObjectRef]:
    """Return the existing volume claims of these objects, after the objects that use or own them."""
    existing: list[ObjectRef] = []
    for namespace in sorted({ref.namespace for ref, one in manifests.items() if _claim_patterns(one)}):
        for claim in kube.find("persistentvolumeclaims", namespace):
            if not claim["metadata"].get("deletionTimestamp"):
                existing.append(ObjectRef("v1", _CLAIM, namespace, claim["metadata"]["name"]))
    # An operator's resource may own a claim that the chart does not mention.
    users = delete.with_data([ref for ref in manifests if not holds_data(ref)], kube)
    claims: list[ObjectRef] = []
    for ref, manifest in manifests.items():
        pattern = "|".join(_claim_patterns(manifest))
        own = [one for one in existing if one.namespace == ref.namespace and re.fullmatch(pattern, one.name)]
        claims += own
        if own and ref.kind != _CLAIM and kube.get(*ref.address) is not None:
            users.append(ref)
    return list(dict.fromkeys([*users, *claims]))


def has_left_claims(manifests: Mapping[ObjectRef, Object], kube: Kube) -> bool:
    """Whether an earlier installation of these objects has left a volume claim that they would use again.

    Kubernetes keeps the claims of a deleted StatefulSet, which have the labels of its selector. helm keeps
    those with `helm.sh/resource-policy: keep`. A claim that someone has prepared does not count.
    """
    for ref, manifest in manifests.items():
        if ref.kind == _CLAIM:
            live = kube.get(*ref.address)
            if live is not None and release_of(live) is not None:
                return True
        elif ref.kind == "StatefulSet" and kube.get(*ref.address) is None:
            labels = _field(manifest, "spec", "selector", "matchLabels")
            if isinstance(labels, dict) and _has_claim_with(labels, ref, manifest, kube):
                return True
    return False


def _has_claim_with(labels: Object, ref: ObjectRef, manifest: Object, kube: Kube) -> bool:
    for claim in claims_among(storage_among({ref: manifest}, kube)):
        found = _field(kube.get(*claim.address), "metadata", "labels")
        if isinstance(found, dict) and labels.items() <= found.items():
            return True
    return False


def claims_among(storage: Sequence[ObjectRef]) -> Sequence[ObjectRef]:
    """Return the volume claims in a result of `storage_of`, or their owners if it names no claim."""
    return [ref for ref in storage if ref.kind == _CLAIM] or storage


def worth_keeping(strays: Sequence[ObjectRef], release: HelmRelease, kube: Kube) -> list[ObjectRef]:
    """Return those of a release's dropped objects that hold data, or a password that its data may need."""
    kept = delete.with_data(strays, kube)
    secrets = [ref for ref in strays if (ref.api_version, ref.kind) == ("v1", "Secret")]
    if secrets and storage_of(release, kube):
        kept += secrets
    return kept


def live_hooks(record: Object, kube: Kube, action: str) -> Iterator[Object]:
    """Yield the existing objects of a revision's hooks that run before or after an install or upgrade."""
    for manifest in hook_objects(record, action):
        live = kube.get(*ObjectRef.of(manifest).address)
        if live is not None and annotation(live, "helm.sh/hook"):
            yield live


def _claim_patterns(manifest: Object) -> list[str]:
    """Return regular expressions for the names of the volume claims that an object is, mounts or creates."""
    name = re.escape(manifest["metadata"]["name"])
    if manifest["kind"] == _CLAIM:
        return [name]
    if manifest["kind"] not in (*_WITH_POD_TEMPLATE, "Pod"):
        return []
    # A failed attempt may have failed because its manifest is malformed.
    pod = manifest if manifest["kind"] == "Pod" else _field(manifest, "spec", "template")
    patterns = []
    for volume in _items(_field(pod, "spec", "volumes")):
        if claim := _field(volume, "persistentVolumeClaim", "claimName"):
            patterns.append(re.escape(str(claim)))
    for template in _items(_field(manifest, "spec", "volumeClaimTemplates")):
        prefix = re.escape(str(_field(template, "metadata", "name")))
        patterns.append(rf"{prefix}-{name}-\d+")
    return patterns


def _field(value: object, *path: str) -> object:
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def _items(value: object) -> list[object]:
    return value if isinstance(value, list) else []


def _keeps_secrets(
    upgraded: Object, hooks: Sequence[ObjectRef], ordinary: Sequence[ObjectRef], kube: Kube
) -> bool:
    """Return True if an upgrade would keep the values of the Secrets in *hooks* and *ordinary*.

    *upgraded* is helm's record of that upgrade. Many charts generate a password in an upgrade too.
    """
    wanted = secret_data([*ordinary_objects(upgraded), *hook_objects(upgraded, "upgrade")])
    for ref in (*hooks, *ordinary):
        live = kube.get(*ref.address)
        if live is None:
            continue
        if ref in wanted:
            present = live.get("data") or {}
            if any(present.get(key, value) != value for key, value in wanted[ref].items()):
                return False
        elif ref in ordinary and annotation(live, "helm.sh/resource-policy") != "keep":
            return False  # helm deletes an object that the chart no longer renders
    return True


def discard_advice(refs: Sequence[ObjectRef], cluster: str) -> str:
    commands = []
    for namespace in dict.fromkeys(ref.namespace for ref in refs):
        names = [f"{ref.kind.lower()}/{ref.name}" for ref in refs if ref.namespace == namespace]
        flags = ["--namespace", namespace] if namespace else []
        commands.append(f"`praxis-forge cluster kubectl {cluster} -- delete {' '.join([*names, *flags])}`")
    return f"if you do not need that data, run {' and '.join(commands)}, and then `praxis-forge up`"


def _listed(refs: Iterable[ObjectRef]) -> str:
    return ", ".join(map(str, refs))
