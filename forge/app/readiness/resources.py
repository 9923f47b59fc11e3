"""Observe the applied objects that run no containers: custom resources, load balancers and claims."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from forge.app.workloads import unless_refused
from forge.errors import Unhealthy
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness import Cause, Program, Verdict, not_judged
from forge.plan.step_traits import conditions_awaited_by
from forge.plan.values import Desired, Key, Recorded
from forge.stack.conditions import InvalidCondition, WaitCondition, parse_condition
from forge.stack.custom_resources import is_custom, judge_resource, reports_generation, says_ready
from forge.stack.pod_status import diagnostics
from forge.stack.readiness import readiness


def resources_of(record: Recorded) -> list[ObjectRef]:
    """Return the custom resources that a step applied."""
    return [ObjectRef(*ref.address, ref.uid) for ref in record.objects if is_custom(ref.api_version)]


def awaited_conditions(
    kube: Kube, cluster: str, desired: Mapping[Key, Desired], resource: Object
) -> Iterator[WaitCondition]:
    """Yield what the cluster's `wait` steps ask of the status of resources with this kind and name."""
    group, kind, namespace, name = ObjectRef.of(resource).identity
    for subject, text in _wait_steps(cluster, desired):
        word, _, step_name = subject.partition("/")
        is_template = "{" in step_name
        if not is_template and step_name not in ("", name):
            continue
        named = unless_refused(partial(kube.resolve, word, namespace))
        if named is not None and named.identity[:2] == (group, kind):
            with suppress(InvalidCondition):  # it may be a template too
                condition = parse_condition(text)
                if condition.type not in ("exists", "deleted"):
                    yield condition


def _wait_steps(cluster: str, desired: Mapping[Key, Desired]) -> Iterator[tuple[str, str]]:
    for key, one in desired.items():
        if key.cluster == cluster:
            yield from conditions_awaited_by(one)


def unprovided(kube: Kube, steps: Iterable[Recorded]) -> Iterator[tuple[Key, ObjectRef, Verdict]]:
    """Yield each LoadBalancer without an address and each unbound claim, with its step.

    Neither fails a lab. The Service still works inside the cluster, and a claim may wait for its first pod.
    """
    applied = {}
    for step in steps:
        for ref in step.objects:
            if ref.api_version == "v1" and ref.kind in ("Service", "PersistentVolumeClaim"):
                applied[ref.identity] = step.key, ref
    for _, kind, namespace in sorted({identity[:3] for identity in applied}):
        for live in unless_refused(partial(kube.select, f"{kind.lower()}s", namespace)) or ():
            state, reason = readiness(live)
            if not state.is_ok and (found := applied.get(ObjectRef.of(live).identity)):
                yield *found, not_judged(reason)


@dataclass(eq=False)
class ResourceTarget:
    """A custom resource that a step applied. A deleted one leaves nothing to wait for.

    Attributes:
        owner: The step.
        desired: The lab's resources, whose `wait` steps may say what ready means for it.
        settled_at: Returns the Unix time until which its operator may not have acted yet. Before that, its
            status counts only if it names the generation that it is about.
        has_parts: Returns whether it owns workloads. More may follow, unless its status also says `Ready`.
    """

    lab: LabAdapters
    owner: Key
    ref: ObjectRef
    desired: Mapping[Key, Desired]
    settled_at: Callable[[], float] = lambda: 0.0
    has_parts: Callable[[], bool] = lambda: False

    def __str__(self) -> str:
        return f"{self.ref} in {self.owner.cluster}"

    def observe(self) -> Program:
        kube = self.lab.kube(str(self.owner.cluster))
        live = unless_refused(lambda: kube.get(*self.ref.address))
        if live is None:
            return Program()
        is_final = reports_generation(live) and (says_ready(live) or not self.has_parts())
        if time.time() < self.settled_at() and not is_final:
            return Program(controller=Verdict(Cause.TOO_NEW, "its operator may not have acted yet"))
        awaited = partial(awaited_conditions, kube, str(self.owner.cluster), self.desired)
        return Program(controller=judge_resource(live, awaited))

    def failure(self, verdict: Verdict) -> Unhealthy:
        cluster = str(self.owner.cluster)
        group, kind, namespace, name = self.ref.identity
        full_name = f"{kind.lower()}.{group}/{name}"
        where = f"-n {namespace} " if namespace else ""
        resource = {
            "apiVersion": self.ref.api_version,
            "kind": kind,
            "metadata": {"namespace": namespace, "name": name},
        }
        return Unhealthy(
            "FG0767",
            f"{self.ref} did not become ready",
            why=verdict.reason,
            hint=f"run: praxis-forge cluster kubectl {cluster} -- {where}describe {full_name}",
            changed=True,
            detail=diagnostics(self.lab.kube(cluster), [resource], (), ""),
        )
