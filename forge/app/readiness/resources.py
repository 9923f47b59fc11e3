"""Readiness checks for applied objects that run no containers, such as custom resources and volume claims."""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

from forge.app.readiness.wait_steps import LastWait
from forge.app.workloads import unless_refused
from forge.errors import Unhealthy
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.readiness.states import Cause, Program, Verdict, not_judged
from forge.plan.values import Key, Recorded
from forge.stack.objects.inventory import Identity
from forge.stack.readiness.custom_resources import (
    is_custom,
    judge_by_wait,
    judge_resource,
    reports_generation,
    says_ready,
)
from forge.stack.readiness.objects import has_own_status, readiness
from forge.stack.readiness.pod_status import diagnostics


def resources_of(record: Recorded) -> list[ObjectRef]:
    """Return the custom resources that a step applied."""
    return [ObjectRef(*ref.address, ref.uid) for ref in record.objects if is_custom(ref.api_version)]


def resource_targets(
    lab: LabAdapters, steps: Iterable[Recorded], waits: Mapping[Identity, LastWait]
) -> list[ResourceTarget]:
    """Return a readiness check for each object of these steps that is judged by its own status.

    An object that several steps write belongs to the last of them.
    """
    targets = {}
    for step in steps:
        refs = [ref for ref in step.objects if has_own_status(ref)]
        refs += [wait.ref for wait in waits.values() if wait.step == step.key and not wait.is_applied]
        for ref in refs:
            plain = ObjectRef(*ref.address, ref.uid)
            targets[ref.identity] = ResourceTarget(lab, step.key, plain, waits.get(ref.identity))
    return list(targets.values())


def unprovided(kube: Kube, steps: Iterable[Recorded]) -> Iterator[tuple[Key, ObjectRef, Verdict]]:
    """Yield each LoadBalancer Service without an address, and each unbound PersistentVolumeClaim.

    Each comes with its step and a "not judged" verdict, since neither fails a lab. The Service still works
    inside the cluster, and a claim may wait for its first pod.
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
    """Readiness check for an object that is judged by its status alone, such as a custom resource.

    If the object was deleted, there is nothing to wait for.

    Attributes:
        owner: The step that applied the object, or that waits for it.
        wait: The last `wait` step on the object, whose condition defines when it is ready. An object that no
            step applied is judged by that condition alone.
        settled_at: Returns the Unix time until which the object's operator may not have acted yet. Before
            that time, the status counts only if it names the generation that it describes.
        has_parts: Returns whether the object owns workloads. If so, its operator may create more, unless the
            status also says `Ready`.
    """

    lab: LabAdapters
    owner: Key
    ref: ObjectRef
    wait: LastWait | None = None
    settled_at: Callable[[], float] = lambda: 0.0
    has_parts: Callable[[], bool] = lambda: False

    def __str__(self) -> str:
        return f"{self.ref} in {self.owner.cluster}"

    def observe(self) -> Program:
        kube = self.lab.kube(str(self.owner.cluster))
        live = unless_refused(lambda: kube.get(*self.ref.address))
        if live is None:
            return Program()
        if not is_custom(self.ref.api_version):
            state, reason = readiness(live, with_name=False)
            return Program() if state.is_ok else Program(controller=Verdict(Cause.STARTING, reason))
        is_final = reports_generation(live) and (says_ready(live) or not self.has_parts())
        may_still_change = self.wait is not None and not self.wait.state.is_lasting
        if time.time() < self.settled_at() and (may_still_change or not is_final):
            return Program(controller=Verdict(Cause.TOO_NEW, "its operator may not have acted yet"))
        if self.wait is None:
            return Program(controller=judge_resource(live))
        judge = judge_resource if self.wait.is_applied else judge_by_wait
        return Program(controller=judge(live, self.wait.state))

    def failure(self, verdict: Verdict) -> Unhealthy:
        cluster = str(self.owner.cluster)
        group, kind, namespace, name = self.ref.identity
        full_name = f"{kind.lower()}.{group}/{name}" if group else f"{kind.lower()}/{name}"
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
