"""`plan --diff`: preview each step's objects with a server-side dry run."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from threading import Event

from forge.app.reconcile.prepare import PreparedPlan
from forge.app.secrets import add_local_secrets, add_running_clusters, add_secret
from forge.errors import OperationFailed
from forge.plan.data_safety.ownership import is_owned
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.objects import FIELD_MANAGER, HelmRelease, Object, ObjectRef, StepOutput
from forge.plan.reports.object_diff import FieldChange, ObjectDiff, field_changes, without_old_values
from forge.plan.resources import Driver, StepResource
from forge.plan.values import Desired, Key, Owner, Phase, Verb
from forge.spec.redaction.origins import KnownValues
from forge.spec.redaction.values import MASK
from forge.spec.stacks import ForEachStep
from forge.stack.changes.step_drift import steps_of
from forge.stack.expand import rendered_so_far
from forge.stack.helm.crds import chart_crds
from forge.stack.helm.fields import is_patched
from forge.stack.helm.handover import ReleaseObjects
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.handover import HELM_MANAGER, has_forge_fields, release_of
from forge.stack.objects.inventory import Identity, identities
from forge.stack.objects.namespace_labels import as_declared_so_far
from forge.stack.objects.string_data import with_data_only
from forge.stack.patches import saved
from forge.stack.recreate import is_immutable_error, is_recreatable
from praxis_frozen import Frozen

_UNRENDERED = "no preview: it cannot be rendered now; if that lasts, `up` says why"


def plan_diff(prepared: PreparedPlan) -> list[ObjectDiff]:
    """Return how the plan's steps would change Kubernetes objects, by server-side dry runs.

    A cluster that is not running, or is to be replaced, gets only a note. This changes nothing.
    """
    lab = prepared.factories.adapters(prepared.plan.runtime)
    verbs = {action.change.key: action.change.verb for action in prepared.plan.actions}
    loaded, state, known = prepared.desired_state.loaded, prepared.state, KnownValues()
    if errors := add_local_secrets(known, loaded, state, lab):
        raise errors[0]
    missing = known.missing_inputs
    if state and any(key.kind == "step" for key in verbs):
        add_running_clusters(known, state, lab)
    found: list[ObjectDiff] = []
    for name in dict.fromkeys(str(key.cluster) for key in verbs if key.kind == "step"):
        key = Key("cluster", name)
        cluster, live = prepared.desired_state.clusters.get(key), prepared.observed.get(key)
        with ExitStack() as stack:
            if live and live.phase is Phase.RUNNING and verbs.get(key) is not Verb.REPLACE:
                kube = lab.kube(name)
            elif cluster and cluster.driver is Driver.EXISTING and cluster.kubeconfig is None:
                kube = stack.enter_context(lab.open_context(cluster.context or ""))
            else:
                found.append(ObjectDiff(key, Verb.UPDATE, None, note="no preview until the cluster runs"))
                continue
            diffs = list(_ClusterPreview(prepared, name, kube, verbs).diffs(known))
        if missing and any(field.before is not None for diff in diffs for field in diff.fields):
            note = f"the old values are withheld: {missing.what}: {missing.why}"
            diffs = [*map(without_old_values, diffs), ObjectDiff(key, Verb.UPDATE, None, note=note)]
        found += diffs
    return found


class _Write(Frozen):
    """A manifest that a step would apply, with the live object that it would change.

    `key` is the step, and `release` is its Helm release if it has one. `live` is empty for a new object.
    """

    key: Key
    manifest: Object
    release: HelmRelease | None
    live: Object


class _ClusterPreview:
    """Computes the changes to one cluster's objects that `plan --diff` shows."""

    def __init__(self, prepared: PreparedPlan, cluster: str, kube: Kube, verbs: Mapping[Key, Verb]) -> None:
        self._desired = prepared.plan.desired
        self._kube = kube
        self._verbs = verbs
        self._steps = steps_of(cluster, self._desired)
        self._owner = prepared.state.owner if prepared.state else Owner("", "")
        records = prepared.state.resources if prepared.state else {}
        self._records = {k: r for k, r in records.items() if (k.kind, k.cluster) == ("step", cluster)}
        lab, first = (
            prepared.factories.adapters(prepared.plan.runtime),
            next(iter(self._steps.values()), None),
        )
        self._view = first and ClusterView(first, lab, kube, self._records, Event())
        self._writes: dict[tuple[Identity, bool], _Write] = {}
        """The last planned write to each object, keyed by (identity, is_by_forge).

        The flag is True if Forge applies the manifest itself, and False if it is part of a Helm release.
        """
        self._unknown: set[Key] = set()
        self._copies: set[Key] = set()
        self._patching: dict[Key, StepResource] = {}

    def diffs(self, known: KnownValues) -> Iterator[ObjectDiff]:
        kept: set[Identity] = set()
        if view := self._view:
            for key, step in self._steps.items():
                if key in self._verbs:
                    yield from self._collect(key, step, view)
                else:
                    kept |= {ref.identity for ref in self._records[key].objects}
            for write in self._writes.values():
                if write.manifest["kind"] == "Secret":
                    add_secret(known, write.manifest)
                    add_secret(known, write.live)
            secrets = known.texts()
            yield from filter(None, (self._preview(write, view, secrets) for write in self._writes.values()))
            for key, step in self._patching.items():
                patches = [
                    *saved.outputs_in(self._records.values(), step.cluster),
                    saved.leftovers_of(step.cluster),
                ]
                yield from _patch_diffs(key, step, view, secrets, patches)
        yield from self._removals(kept | identities(ObjectRef.of(w.manifest) for w in self._writes.values()))

    def _collect(self, key: Key, step: StepResource, view: ClusterView) -> Iterator[ObjectDiff]:
        """Note the Kubernetes objects that a step would write, for a later dry run.

        Yield a diff for each object that the step deletes, and a note wherever its preview is missing or
        incomplete.
        """
        sources: dict[HelmRelease | None, list[Object] | None] = {None: None}
        with suppress(OperationFailed):
            sources[None] = [
                view.to_apply(part, as_declared_so_far(key, part, manifest, view, self._records))
                for part, manifest in view.manifests_by_part(step)
            ]
        if any(leaf.copied_from() for leaf in step.step.leaves()):
            self._copies.add(key)
        if any(leaf.PATCHES for leaf in step.step.leaves()):
            self._patching[key] = step
        sources |= {release: view.chart(release) for release in view.inventory_of([step]).releases}
        if None in sources.values():
            self._unknown.add(key)
            yield ObjectDiff(key, Verb.UPDATE, None, note=_UNRENDERED)
        elif any(sources.values()) and (inputs := self._changing_inputs(key, step)):
            yield ObjectDiff(key, Verb.UPDATE, None, note=f"may differ after {inputs[0]} has run")
        writes = [
            _Write(key, with_data_only(one), release, self._kube.get(*ObjectRef.of(one).address) or {})
            for release, manifests in sources.items()
            for one in manifests or ()
        ]
        if any(write.release and is_patched(write.live) for write in writes):
            yield ObjectDiff(
                key, Verb.UPDATE, None, note="fields that the chart no longer sets are not shown"
            )
        elif shared := next((write for write in writes if _loses_a_writer(write, view)), None):
            note = f"{ObjectRef.of(shared.manifest)} had two writers, and may lose fields that are not shown"
            yield ObjectDiff(key, Verb.UPDATE, None, note=note)
        for write in (*writes, *self._crd_writes(key, filter(None, sources), view)):
            self._writes[ObjectRef.of(write.manifest).identity, write.release is None] = write
        for target in view.deleted_by(step):
            for by_forge in (True, False):
                self._writes.pop((target.identity, by_forge), None)
            if not target.name or self._kube.get(*target.address):
                yield ObjectDiff(key, Verb.REMOVE, target, note="" if target.name else "all of them")

    def _crd_writes(self, key: Key, releases: Iterable[HelmRelease], view: ClusterView) -> Iterator[_Write]:
        for release in releases:
            if chart := view.rendered_chart(release):
                with suppress(OperationFailed):  # CRDs need cluster-wide rights
                    crds = chart_crds(chart.crds, view.step_of(release), release, view, self._owner)
                    yield from (_Write(key, crd.body, release, crd.live) for crd in crds if crd.is_ours)

    def _changing_inputs(self, key: Key, step: StepResource) -> list[Key]:
        """Return the resources in the plan that may write a value or file that this step reads."""
        return [
            source
            for source in self._desired[key].follows
            if source in self._verbs and _may_write_input(self._desired[source], step)
        ]

    def _preview(self, write: _Write, view: ClusterView, secrets: Collection[str]) -> ObjectDiff | None:
        live, ref = write.live, ObjectRef.of(write.live or write.manifest)
        is_ours = is_owned(live, self._owner) or any(
            write.release in r.releases for r in self._records.values()
        )
        replaced = live and is_ours and self._verbs[write.key] is Verb.REPLACE and is_recreatable(ref)
        verb, note = Verb.REPLACE if replaced else Verb.UPDATE if live else Verb.CREATE, ""
        try:
            result = self._kube.dry_run(write.manifest, _manager(write, view))
        except OperationFailed as error:
            if error.is_transient:
                raise
            fields = tuple(f for f in field_changes(live, write.manifest, secrets) if f.after is not None)
            note = "" if replaced else _rejection(error, write.key)
            if note and self._changes_definition_of(ref):
                note = "not validated: its CRD changes first"
        else:  # a new object is shown without the server's defaults
            ref, fields = (
                ObjectRef.of(result),
                field_changes(live, result if live else write.manifest, secrets),
            )
        if write.key in self._copies:  # a plan shows no copied value, not even a ConfigMap's
            fields = tuple(FieldChange(f.path, f.before and MASK, f.after and MASK) for f in fields)
        return (
            ObjectDiff(write.key, verb, ref, fields, note)
            if fields or note or verb is not Verb.UPDATE
            else None
        )

    def _changes_definition_of(self, ref: ObjectRef) -> bool:
        """Whether the plan also edits the object's CRD. A dry run validates against the old CRD."""
        for write in self._writes.values():
            spec = write.manifest.get("spec") or {}
            is_crd = write.manifest["kind"] == "CustomResourceDefinition" and bool(write.live)
            if is_crd and (spec.get("group"), spec.get("names", {}).get("kind")) == ref.identity[:2]:
                return any(field.after is not None for field in field_changes(write.live, write.manifest, ()))
        return False

    def _removals(self, kept: set[Identity]) -> Iterator[ObjectDiff]:
        note = "unless a step without a preview declares it" if self._unknown else ""
        for key, record in self._records.items():
            if key not in self._verbs or key in self._unknown:
                continue
            refs = [
                ref
                for ref in record.objects
                if ref.identity not in kept and is_owned(self._kube.get(*ref.address) or {}, self._owner)
            ]
            for release in record.releases:
                located = HelmRelease(release.namespace or self._kube.namespace, release.name)
                refs += ReleaseObjects(located, self._kube).strays(())
            for ref in sorted(refs, key=str):
                if ref.identity not in kept:
                    kept.add(ref.identity)
                    yield ObjectDiff(key, Verb.REMOVE, ref, note=note)


def _may_write_input(source: Desired, reader: StepResource) -> bool:
    if not isinstance(source.resource, StepResource):
        return source.key.kind in ("secret", "certificate")
    step = source.resource.step
    if isinstance(step, ForEachStep) or (step.capture_key() and not step.RUNS_COMMAND):
        return bool(reader.reads)
    return step.RUNS_COMMAND or bool(step.output_files())


def _patch_diffs(
    key: Key, step: StepResource, view: ClusterView, secrets: Collection[str], patches: Collection[StepOutput]
) -> Iterator[ObjectDiff]:
    for rendered in rendered_so_far(step):
        try:
            previews = list(rendered.step.patch_previews(view, view.kube, patches))
        except OperationFailed as error:
            yield ObjectDiff(key, Verb.UPDATE, None, note=_rejection(error, key))
            continue
        if rendered.step.PATCHES and not previews:
            yield ObjectDiff(key, Verb.UPDATE, None, note="no preview until the object exists")
        for live, patched in previews:
            yield ObjectDiff(key, Verb.UPDATE, ObjectRef.of(live), field_changes(live, patched, secrets))


def _manager(write: _Write, view: ClusterView) -> str:
    """Return the field manager, Forge's or helm's, under which to dry-run this write.

    If the object moves between Forge and helm, the old manager is used, so that the preview shows dropped
    fields.
    """
    ref, holder = ObjectRef.of(write.manifest), release_of(write.live)
    if write.release is not None:
        moves_in = write.live and has_forge_fields(write.live) and not (holder and view.inventory.has(ref))
        return FIELD_MANAGER if moves_in else HELM_MANAGER
    return HELM_MANAGER if view.leaves_its_chart(ref, write.live) else FIELD_MANAGER


def _loses_a_writer(write: _Write, view: ClusterView) -> bool:
    """Whether both Helm and Forge have written a Kubernetes object, and only one will from this run on.

    The object may then lose the fields that the other one set, which a dry run cannot show.
    """
    is_shared = release_of(write.live) is not None and has_forge_fields(write.live)
    return is_shared and _manager(write, view) != (HELM_MANAGER if write.release else FIELD_MANAGER)


def _rejection(error: OperationFailed, key: Key) -> str:
    """Describe a failed dry run without the server's message, which may quote values."""
    if is_immutable_error(error):
        return f"an immutable field changes: needs --replace {key}"
    if error.code == "FG0733" or "not found" in error.why:
        return "not validated: its namespace or kind does not exist yet"
    if error.code == FORBIDDEN:
        return "the cluster does not allow this"
    fields = re.findall(
        r"([\w.\[\]-]+): (Invalid value|Required value|Unsupported value|field not declared)", error.why
    )
    return "; ".join(["the API server rejects it", *(f"{path}: {reason}" for path, reason in fields)])
