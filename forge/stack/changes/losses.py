"""Find the data that a cluster's steps will delete when they run or are removed."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace

from forge import delete
from forge.errors import ForgeError
from forge.plan.data_safety import losses
from forge.plan.data_safety.ownership import annotation, is_owned
from forge.plan.interfaces.files import ANY_ROOT
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object, ObjectRef, StepOutput
from forge.plan.resources import StepResource
from forge.plan.values import Key, Loss, Owner, Recorded
from forge.stack.expand import rendered_so_far
from forge.stack.file_ownership import is_users
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.drift import is_foreign_ref
from forge.stack.objects.handover import release_of
from forge.stack.recreate import is_recreatable


def dropped_objects(record: Recorded, view: ClusterView | None, kube: Kube, owner: Owner) -> Iterator[Loss]:
    """Yield a data loss warning for each object with data that pruning would delete.

    These are the objects, such as PersistentVolumeClaims, that the step of *record* applied earlier and that
    no step declares any more. *view* is None if the cluster has no steps left.
    """
    for ref in delete.with_data(_deletable(record), kube):
        if view is not None and _is_declared(record, ref, view):
            continue
        live = kube.get(*ref.address)
        if live is not None and _goes_with_its_step(live, owner):
            yield losses.object_loss(ref)


def _deletable(record: Recorded) -> list[ObjectRef]:
    return [ref for ref in record.objects if not is_foreign_ref(ref)]


def _goes_with_its_step(live: Object, owner: Owner) -> bool:
    """Whether Forge or helm would delete a live object when the step that recorded it is removed.

    An object of a Helm release is deleted unless it has `helm.sh/resource-policy: keep`. Any other object is
    deleted only if it has this lab's labels, which a CRD from a chart's `crds/` lacks.
    """
    if release_of(live) is not None:
        return annotation(live, "helm.sh/resource-policy") != "keep"
    return is_owned(live, owner)


def recorded_objects(record: Recorded) -> Iterator[Loss]:
    """Yield a data loss warning for each of a step's recorded objects whose kind may hold data.

    It reads only the state record, and so works while the cluster is not running.
    """
    for ref in filter(losses.holds_data, _deletable(record)):
        may_be_a_charts_crd = bool(record.releases) and ref.kind == "CustomResourceDefinition"
        yield replace(losses.object_loss(ref), is_conditional=may_be_a_charts_crd, is_guess=True)


def recreated_objects(record: Recorded, kube: Kube) -> Iterator[Loss]:
    """Yield a data loss warning for each of a step's objects that `up --replace` deletes with its data.

    An example is a StatefulSet whose volume claims are deleted with it. A chart's Secret counts too,
    because the chart may generate its values anew.
    """
    for ref in _deletable(record):
        is_of_chart = bool(record.releases) or record.key.name.endswith("-kustomize")
        if is_of_chart and ref.kind == "Secret" and not ref.name.startswith("sh.helm.release."):
            yield Loss(str(ref), f"deletes {ref}, whose values may be generated anew")
    for ref in delete.with_data(_deletable(record), kube):
        if is_recreatable(ref):
            yield losses.object_loss(ref)


def _is_declared(record: Recorded, ref: ObjectRef, view: ClusterView) -> bool:
    if view.inventory.has(ref):
        return True
    releases = map(view.namespaces.recorded, record.releases)
    return any(not view.has_left(ref, release) for release in releases)


def dropped_outputs(record: Recorded, declared: frozenset[StepOutput], lab: LabAdapters) -> Iterator[Loss]:
    """Yield a data loss warning for each output of a step whose cleanup may delete data.

    These are the undo commands and the files that a command wrote, if they are in *record*, still exist, and
    are not among the *declared* outputs. A file that Forge can render again is no loss.
    """
    files = lab.files.within(ANY_ROOT).unwatched()
    for output in record.outputs:
        loss = losses.output_loss(record.key, output)
        if loss is not None and output not in declared and files.exists(output.name):
            yield loss


def declared_outputs(steps: Iterable[StepResource]) -> frozenset[StepOutput]:
    """Return the outputs of the steps, as far as they can be rendered. This needs no running cluster."""
    found: set[StepOutput] = set()
    for resource in steps:
        for rendered in rendered_so_far(resource):
            found.update(rendered.step.outputs().values())
            if effect := rendered.step.effect(resource):
                found.add(effect)
    return frozenset(found)


def deleted_objects(step: StepResource, view: ClusterView) -> Iterator[Loss]:
    """Yield a loss for each existing object with data that a `delete` step would delete."""
    for ref in delete.with_data(view.deleted_by(step), view.kube):
        if not ref.name:
            yield Loss(str(ref), f"may delete the data in every {ref.kind}", is_routine=True)
        elif live := view.kube.get(*ref.address):
            yield replace(losses.object_loss(ObjectRef.of(live)), is_routine=True)


def overwritten_files(
    step: StepResource, records: Mapping[Key, Recorded], lab: LabAdapters, cancel: Cancel
) -> Iterator[Loss]:
    """Yield a loss for each of the user's files that a step would overwrite with different content.

    The files of an `exec` step are not checked.
    """
    for rendered in rendered_so_far(step):
        sources = rendered.sources(step, lab, cancel)
        paths = () if rendered.step.RUNS_COMMAND else rendered.step.output_files().values()
        for path in paths:
            if not is_users(path, records, sources.files.unwatched()):
                continue
            # If the file's new content cannot be rendered yet, it may differ, so it counts as a loss.
            with suppress(ForgeError):
                if rendered.step.keeps_its_file(sources):
                    continue
            yield Loss(losses.file_name(path), f"overwrites the file {path}, which this lab did not write")
