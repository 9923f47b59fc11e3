"""Inspect the lab to find the data that a plan's changes would delete."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cached_property
from threading import Event

from forge.app.observed import ObservedState
from forge.plan.data_safety import losses
from forge.plan.fingerprint import has_other_key
from forge.plan.objects import StepOutput
from forge.plan.resources import AuthorityResource, SecretResource, ServiceResource, StepResource
from forge.plan.values import Change, Desired, Key, Loss, Observed, Phase, Recorded, Verb
from forge.stack.changes import losses as step_losses
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.order.flatten import type_of_step
from forge.threads import parallel_map

_MAY_DELETE = (Verb.UPDATE, Verb.REPLACE, Verb.REMOVE)


class LossFinder:
    """Marks the changes that delete data, so that the plan can show or refuse them.

    Args:
        view_of: Returns a `ClusterView` for a cluster's name, or None if it is not running or has no steps.
        replaced: The resources that `--replace` names.
    """

    def __init__(
        self,
        live: ObservedState,
        desired: Mapping[Key, Desired],
        observed: Mapping[Key, Observed],
        view_of: Callable[[str], ClusterView | None] = lambda _: None,
        replaced: Collection[Key] = (),
    ) -> None:
        self._live = live
        self._desired = desired
        self._observed = observed
        self._view_of = view_of
        self._new_clusters: set[str] = set()
        self._replaced = replaced

    def mark(self, changes: Iterable[Change], forced: Collection[Key] = ()) -> tuple[Change, ...]:
        """Return the changes, each annotated with the data that it would delete.

        *forced* are the steps that run even if nothing about them changed.
        """
        changes = tuple(changes)
        self._new_clusters = {
            change.key.name
            for change in changes
            if change.key.traits.is_cluster and change.verb in (Verb.CREATE, Verb.REPLACE)
        }
        found = self._of_services(changes)
        for change in changes:
            if change.key.traits.in_sequence and change.verb is not Verb.KEEP and not change.only_restarts:
                found[change.key] = list(self._of_step(change, is_forced=change.key in forced))
            elif change.key.traits.place == "disk" and change.verb is Verb.UPDATE:
                found[change.key] = list(self._of_key(change.key))
        return tuple(losses.with_losses(changes, self._observed, self._live.recorded, found))

    def _of_services(self, changes: Iterable[Change]) -> dict[Key, list[Loss]]:
        leaving = [
            change
            for change in changes
            if change.key.kind == "service" and change.verb in _MAY_DELETE and change.key in self._observed
        ]

        def of_service(change: Change) -> list[Loss]:
            loss = losses.service_loss(change, self._lost_files(change), self._live.host.runtime)
            return [] if loss is None else [loss]

        results = parallel_map(of_service, leaving)
        return {change.key: found for change, found in zip(leaving, results, strict=True)}

    def _lost_files(self, change: Change) -> Collection[str]:
        host = self._live.host
        files = host.written_files(self._observed[change.key])
        if losses.has_layers(host.runtime) or change.verb is Verb.REMOVE or change.key in self._replaced:
            return files
        successor = self._desired[change.key].resource
        return losses.covered_files(files, successor) if isinstance(successor, ServiceResource) else ()

    def _of_key(self, key: Key) -> Iterator[Loss]:
        resource = self._desired[key].resource
        if isinstance(resource, AuthorityResource) and self._live.lab.material.would_replace(resource):
            yield Loss(str(key), "replaces its key")
        if isinstance(resource, SecretResource) and self._live.lab.material.would_replace(resource):
            yield Loss(str(key), "replaces its generated value")

    def _of_step(self, change: Change, *, is_forced: bool) -> Iterator[Loss]:
        key = change.key
        desired = self._desired.get(key)
        record = self._live.recorded.get(key)
        if record is not None:
            # A step without a fingerprint cannot be rendered yet, and may turn out to declare these objects
            # still.
            is_unknown = desired is not None and not desired.fingerprint
            for loss in (*self._dropped_outputs(change, record), *self._dropped_objects(change, record)):
                yield replace(loss, is_conditional=loss.is_conditional or is_unknown)
        step = desired.resource if desired is not None else None
        if isinstance(step, StepResource) and (is_forced or self._will_run(change)):
            yield from step_losses.overwritten_files(step, self._live.recorded, self._live.lab, Event())
            if view := self._view_of(str(key.cluster)):
                yield from step_losses.deleted_objects(step, view)

    def _dropped_outputs(self, change: Change, record: Recorded) -> Iterator[Loss]:
        if not any(losses.output_loss(record.key, output) for output in record.outputs):
            return
        declared = self._declared_outputs
        if change.verb is Verb.REMOVE and change.key.cluster in self._new_clusters:
            declared = frozenset()  # it goes with the old cluster, before another step can take them over
        elif change.verb is Verb.REPLACE:  # it runs its undo command first
            declared = frozenset(output for output in declared if not output.is_undo)
        undos = {losses.undo_name(output) for output in record.outputs if output.is_undo}
        # After the loss of the fingerprint key, every step looks edited.
        is_edited = not self._has_lost_a_step_like(change.key) and not has_other_key(record, self._live.key)
        for loss in step_losses.dropped_outputs(record, declared, self._live.lab):
            yield replace(loss, is_routine=is_edited and loss.name in undos)
        step = self._desired[change.key].resource if change.key in self._desired else None
        if isinstance(step, StepResource) and "{{" in step.step.model_dump_json():
            for output in record.outputs:
                if output.is_undo and output in declared:
                    phrase = "if a value in its command changes, its undo command may delete data"
                    yield Loss(losses.undo_name(output), phrase, is_conditional=True, is_routine=True)

    def _has_lost_a_step_like(self, step: Key) -> bool:
        """Whether the stack of *step* has fewer steps of its type than before.

        A step's key is its position, so this is what tells a removed step from an edited one that has moved.
        """

        def stack_and_type(key: Key) -> tuple[str, str]:
            return key.name.rpartition("/")[0], type_of_step(key)

        def count(keys: Iterable[Key]) -> int:
            return sum(key.kind == step.kind and stack_and_type(key) == stack_and_type(step) for key in keys)

        return count(self._desired) < count(self._live.recorded)

    def _dropped_objects(self, change: Change, record: Recorded) -> Iterator[Loss]:
        if change.verb not in _MAY_DELETE or change.key not in self._observed or not record.objects:
            return
        cluster = str(change.key.cluster)
        found = self._observed.get(Key("cluster", cluster))
        if found is None or found.phase is not Phase.RUNNING:
            desired = self._desired.get(change.key)
            if desired is None or desired.fingerprint != record.fingerprint:
                yield from step_losses.recorded_objects(record)
            return
        kube = self._live.lab.kube(cluster)
        yield from step_losses.dropped_objects(record, self._view_of(cluster), kube, self._live.owner)
        if change.verb is Verb.REPLACE:
            yield from step_losses.recreated_objects(record, kube)

    def _will_run(self, change: Change) -> bool:
        """Whether a planned step is certain to run.

        A step that is planned only because an earlier one runs may turn out to have nothing to do.
        """
        live = self._observed.get(change.key)
        if change.verb is not Verb.UPDATE or live is None or live.phase is Phase.BROKEN:
            return True
        return live.fingerprint != self._desired[change.key].fingerprint

    @cached_property
    def _declared_outputs(self) -> frozenset[StepOutput]:
        """The outputs, such as written files and undo commands, that the steps in forge.yaml declare.

        In each cluster that the run touches, this includes the steps that a partial run omits.
        """
        any_step = {}
        for key, one in self._desired.items():
            if isinstance(one.resource, StepResource):
                any_step[key.cluster] = one.resource
        steps: list[StepResource] = []
        for resource in any_step.values():
            steps.extend(resource.cluster_steps())
        return step_losses.declared_outputs(steps)
