"""Create and update the CRDs in a chart's `crds/`, which helm itself never updates. None is ever deleted.

CRDs are shared by the whole cluster, so an annotation names the one release that may update each.
"""

from collections.abc import Iterable, Iterator

from forge.errors import OperationFailed
from forge.notes import WarningNote
from forge.plan.data_safety.ownership import CRD_OF, annotation, is_owned
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.plan.values import Owner
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.field_sets import owned_fields
from forge.stack.objects.handover import HELM_MANAGER, release_of, with_metadata, without_forge_marks
from forge.stack.objects.ignored_fields import without_ceded_fields
from forge.stack.objects.other_labs import lab_of, other_lab, revisions, taken
from forge.stack.polling import poll
from forge.stack.readiness.conditions import WaitState
from forge.stack.readiness.objects import readiness
from forge.stack.step import StepType
from forge.stack.task import StepTask
from praxis_frozen import Frozen


class ChartCrd(Frozen):
    """A CustomResourceDefinition from a chart's `crds` folder.

    Attributes:
        manifest: The CRD as the chart has it.
        body: The manifest to apply: with the release's annotation, and without fields left to other writers.
        live: The CRD in the cluster, or an empty dict if it does not exist.
        is_ours: True if this Helm release may create or update the CRD.
    """

    manifest: Object
    body: Object
    live: Object
    is_ours: bool


def chart_crds(
    manifests: Iterable[Object], step: StepType, release: HelmRelease, view: ClusterView, owner: Owner
) -> Iterator[ChartCrd]:
    for manifest in manifests:
        ref = ObjectRef.of(manifest)
        live = view.kube.get(*ref.address) or {}
        body = with_metadata(manifest, {"annotations": {CRD_OF: f"{release.namespace}/{release.name}"}})
        if live:
            body = without_ceded_fields(body, live, step.ignored_fields(ref), HELM_MANAGER)
        yield ChartCrd(manifest, body, live, not live or _may_update(live, release, view, owner))


def apply_crds(task: StepTask, release: HelmRelease, manifests: Iterable[Object]) -> list[Object]:
    """Apply the chart's CRDs that this release may write, and return their manifests.

    It waits until new ones are established. Raises FG0765 if the chart would change another lab's CRD.
    """
    kube, owner = task.kube, task.context.owner
    crds = list(chart_crds(manifests, task.step, release, task.view, owner))
    for crd in crds:
        if not crd.is_ours and _differs(crd, kube):
            ref = ObjectRef.of(crd.live)
            if lab := other_lab(_holder(crd.live) or crd.live, kube, owner):
                raise taken(task.name, ref, lab, "set `skipCrds: true` to use that lab's version of it")
            task.context.progress(
                WarningNote(f"{ref} differs from the chart's, but is not this release's to update")
            )
    ours = [crd for crd in crds if crd.is_ours]
    for crd in ours:
        kube.apply_as(crd.body, HELM_MANAGER)
        if is_owned(crd.live, owner):
            kube.patch(*ObjectRef.of(crd.live).address, without_forge_marks(owner))
    for crd in ours:
        if not crd.live:
            _wait_until_established(task, ObjectRef.of(crd.body))
    return [crd.manifest for crd in ours]


def _differs(crd: ChartCrd, kube: Kube) -> bool:
    try:
        return kube.dry_run(crd.body, HELM_MANAGER).get("spec") != crd.live.get("spec")
    except OperationFailed as error:
        if error.is_transient:
            raise
        return error.code != FORBIDDEN


def _holder(live: Object) -> HelmRelease | None:
    namespace, _, name = annotation(live, CRD_OF).partition("/")
    return HelmRelease(namespace, name) if name else None


def _may_update(live: Object, release: HelmRelease, view: ClusterView, owner: Owner) -> bool:
    """Decide whether a Helm release may overwrite an existing CRD with the one in its chart's `crds/`."""
    if release_of(live) or lab_of(live):
        return is_owned(live, owner) and not view.inventory.has(ObjectRef.of(live))
    if holder := _holder(live):
        is_leaving = holder in view.namespaces.releases and holder not in view.inventory.releases
        return holder == release or is_leaving or not revisions(holder, view.kube)
    # CRDs that helm itself installed have no mark, and neither has their release.
    stored = revisions(release, view.kube) if release in view.namespaces.releases else []
    by_helm = owned_fields(live, lambda entry: entry.get("manager") == HELM_MANAGER)
    return bool(stored) and not any(map(lab_of, stored)) and ("f:spec", "f:versions") in by_helm


def _wait_until_established(task: StepTask, ref: ObjectRef) -> None:
    def check() -> tuple[WaitState, str]:
        live = task.kube.get(*ref.address)
        state, reason = readiness(live)
        for condition in ((live or {}).get("status") or {}).get("conditions") or ():
            if (condition["type"], condition["status"]) == ("NamesAccepted", "False"):
                return WaitState.FAILED, condition.get("message", "")
        return WaitState.MET if state.is_ok else WaitState.WAITING, reason

    state, reason = poll(task, check, 0.5)
    if state is not WaitState.MET:
        raise OperationFailed("FG0735", f"{task.name}: cannot apply {ref}", why=reason, changed=True)
