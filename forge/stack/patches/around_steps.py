"""What must happen to a cluster's patches before and after any one of its steps runs."""

from collections.abc import Iterator
from contextlib import suppress

from forge.errors import OperationFailed
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import PATCH, ObjectRef, StepOutput
from forge.plan.resources import StepResource
from forge.plan.values import Key
from forge.stack.expand import rendered_so_far
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.inventory import identities
from forge.stack.order.flatten import keys_before
from forge.stack.patches import saved, tracking
from forge.stack.patches.json_patch import appends
from forge.stack.task import StepResult


class PatchKeeper:
    """Keeps the patches of a cluster in step with the step *key*, which is about to run."""

    def __init__(self, key: Key, resource: StepResource, view: ClusterView, context: ApplyContext) -> None:
        self._key = key
        self._resource = resource
        self._view = view
        self._context = context
        self._records = context.records()
        self._all = list(dict.fromkeys(saved.outputs_in(self._records.values(), resource.cluster)))
        self._earlier: list[StepOutput] = []
        self._before: tracking.Pending = {}
        leaves = resource.step.leaves()
        self._may_change_anything = any(leaf.RUNS_COMMAND for leaf in leaves)

    def before_run(self, *, is_edited: bool) -> bool:
        """Take back the patches that were edited or removed, and later ones on an edited step's objects.

        Returns whether there was a patch of the first sort, which may concern any object.
        """
        if not self._all:
            return False
        kube, files, cluster = self._view.kube, self._context.files, self._resource.cluster
        undeclared = [output for output in self._undeclared() if saved.load(output, files)]
        tracking.take_back(undeclared, cluster, self._context)
        before = keys_before(self._key, self._view.steps)
        self._earlier = list(
            saved.outputs_in((self._records[key] for key in before if key in self._records), cluster)
        )
        applied = identities(self._applied_objects())
        if is_edited:
            later = [output for output in self._all if output not in self._earlier]
            later.reverse()
            tracking.lift_from(applied, later, kube, files)
            # What later patches have appended must again follow the items of this one.
            if any(leaf.appends_to_lists() for leaf in self._resource.step.leaves()):
                appending = [
                    one for one in later if (patch := saved.load(one, files)) and appends(patch.body)
                ]
                tracking.lift_from(identities(self._view.patched_by(self._resource)), appending, kube, files)
        among = (
            None if self._may_change_anything else applied | identities(self._view.patched_by(self._resource))
        )
        with suppress(OperationFailed):  # the objects may be unreadable until a command has run
            self._before = tracking.pending_in(self._earlier, among, kube, files)
        return bool(undeclared)

    def after_run(self, done: StepResult) -> None:
        """Record which fields of earlier patches the step has set. A difference in those is no drift."""
        own = [output for output in done.outputs if output.kind == PATCH]
        outputs = [output for output in (*self._earlier, *own[:-1]) if output not in own[-1:]]
        if not outputs:
            return
        kube, files = self._view.kube, self._context.files
        written = identities((*done.objects, *self._view.patched_by(self._resource)))
        # A command may have restarted the API server, and must not run again for that.
        with suppress(OperationFailed):
            after = tracking.pending_in(outputs, None if self._may_change_anything else written, kube, files)
            tracking.cede(after, self._before, files)

    def _undeclared(self) -> list[StepOutput]:
        """Return the saved patches that no step declares, in this stack or in a removed one."""
        steps = self._view.steps
        other_stacks = {step.stack for step in steps} - {self._resource.stack}
        records = [
            record
            for key, record in self._records.items()
            if key.kind == "step" and key.name.split("/")[1].partition("~")[0] not in other_stacks
        ]
        recorded = list(saved.outputs_in(records, self._resource.cluster))
        if not recorded:
            return []
        declared: set[StepOutput | None] = set()
        for step in steps:
            if any(leaf.PATCHES for leaf in step.step.leaves()):
                declared.update(rendered.step.effect(step) for rendered in rendered_so_far(step))
        return [output for output in recorded if output not in declared]

    def _applied_objects(self) -> Iterator[ObjectRef]:
        inventory = self._view.inventory_of([self._resource])
        yield from inventory.refs
        # A chart's objects are in the record of whichever step installed its release last.
        for record in self._records.values():
            if record.key.cluster == self._resource.cluster and inventory.releases & set(record.releases):
                yield from record.objects
