"""Make helm's field manager own exactly the fields that a release's manifest sets.

Previews and drift detection rely on that. It is already so after a server-side apply by helm 4, except for a
Secret's `stringData`. Helm 3 patches instead: it also owns defaults, does not repair custom resources, and
keeps the fields that an adopted object had before.
"""

from collections.abc import Collection

from forge.errors import OperationFailed
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.stack.objects.handover import HELM_MANAGER, helm_marks, with_metadata
from forge.stack.objects.ignored_fields import without_ceded_fields


def is_patched(live: Object) -> bool:
    """Whether helm wrote the object with a client-side patch, as helm 3 does, according to `managedFields`.

    A server-side apply would not remove the fields that helm owns in that way.
    """
    return any(map(_is_helm_patch, live.get("metadata", {}).get("managedFields") or ()))


def reapply(
    manifest: Object, live: Object, release: HelmRelease, ignored: Collection[str], kube: Kube
) -> Object:
    """Server-side apply an object that helm has just written, as helm's field manager, and return it.

    Afterwards helm owns exactly the fields of the manifest, as drift detection requires. If the API server
    rejects the apply, *live* is returned unchanged.
    """
    group = ObjectRef.of(manifest).identity[0]
    # Helm has just reset a built-in kind, so what a controller holds now is the work of a hook or operator.
    is_built_in = "." not in group or group.endswith(".k8s.io")
    body = without_ceded_fields(manifest, live, ignored, HELM_MANAGER, cede_all=is_built_in)
    try:
        live = kube.apply_as(with_metadata(body, helm_marks(release)), HELM_MANAGER)
    except OperationFailed as error:
        if error.is_transient:
            raise
        # Helm 3 accepts manifests that a server-side apply rejects, such as those with unknown fields. The
        # release has succeeded, so this must not fail the step.
        return live
    if not is_patched(live):
        return live
    entries = [entry for entry in live["metadata"]["managedFields"] if not _is_helm_patch(entry)]
    return kube.patch(*ObjectRef.of(live).address, {"metadata": {"managedFields": entries}})


def _is_helm_patch(entry: Object) -> bool:
    return (entry.get("manager"), entry.get("operation")) == (HELM_MANAGER, "Update")
