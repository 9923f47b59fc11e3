"""List the objects and releases that a cluster's steps declare, so that pruning spares them.

Steps are keyed by position. Inserting one moves objects to later keys, and those objects must not be
deleted.
"""

from collections.abc import Iterable
from dataclasses import replace

from forge.errors import ForgeError
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import HelmRelease, ObjectRef, StepOutput
from forge.plan.resources import StepResource
from forge.stack.expand import expand_resource
from forge.stack.namespaces import DefaultNamespaces
from forge.stack.step import BaseStep, StepType
from praxis_frozen import Frozen

type Identity = tuple[str, str, str, str]
"""An object's identity: its group, kind, namespace (empty if cluster-scoped) and name."""


class StepInventory(Frozen):
    """The objects, releases and outputs that some steps declare.

    `unknown` holds the steps that cannot be rendered yet.
    """

    objects: frozenset[Identity]
    unknown: tuple[BaseStep, ...]
    releases: frozenset[HelmRelease]
    outputs: frozenset[StepOutput]
    refs: tuple[ObjectRef, ...]

    def has(self, ref: ObjectRef) -> bool:
        return ref.identity in self.objects

    @property
    def is_complete(self) -> bool:
        return all(isinstance(step, StepType) and step.declares_nothing() for step in self.unknown)

    @property
    def has_every_release(self) -> bool:
        return all(isinstance(step, StepType) and not step.helm_release() for step in self.unknown)


def identities(refs: Iterable[ObjectRef]) -> frozenset[Identity]:
    """Return the (group, kind, namespace, name) of each object twice: with and without its namespace.

    Only the cluster knows whether a kind is namespaced, so a lookup must find either form.
    """
    return frozenset(one.identity for ref in refs for one in (ref, replace(ref, namespace="")))


def build_inventory(
    steps: Iterable[StepResource], lab: LabAdapters, cancel: Cancel, namespaces: DefaultNamespaces
) -> StepInventory:
    """Collect the objects and releases that the steps declare."""
    found: list[ObjectRef] = []
    releases: set[HelmRelease] = set()
    outputs: set[StepOutput] = set()
    unknown: list[BaseStep] = []
    for resource in steps:
        try:
            for rendered in expand_resource(resource):
                step = rendered.step
                if release := step.helm_release():
                    releases.add(namespaces.release(release))
                outputs.update(step.outputs().values(), filter(None, [step.effect(resource)]))
                found.extend(map(namespaces.ref, step.objects(rendered.sources(resource, lab, cancel))))
        # A step may need a capture or a file that does not exist yet. A real error is reported when that step
        # runs.
        except ForgeError:
            unknown.append(resource.step)
    return StepInventory(
        identities(found), tuple(unknown), frozenset(releases), frozenset(outputs), tuple(found)
    )
