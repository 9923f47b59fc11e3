"""Observe a custom resource for a wait."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass

from forge.app.workloads import unless_refused
from forge.errors import Unhealthy
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.readiness import Cause, Program, Verdict
from forge.plan.values import Key, Recorded
from forge.stack.custom_resources import is_custom, judge_resource, reports_generation, says_ready
from forge.stack.pod_status import diagnostics


def resources_of(record: Recorded) -> list[ObjectRef]:
    """Return the custom resources that a step applied."""
    return [ObjectRef(*ref.address, ref.uid) for ref in record.objects if is_custom(ref.api_version)]


@dataclass(eq=False)
class ResourceTarget:
    """A custom resource that a step applied. A deleted one leaves nothing to wait for.

    Attributes:
        owner: The step.
        settled_at: Returns the Unix time until which its operator may not have acted yet. Before that, its
            status counts only if it names the generation that it is about.
        has_parts: Returns whether it owns workloads. More may follow, unless its status also says `Ready`.
    """

    lab: LabAdapters
    owner: Key
    ref: ObjectRef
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
        return Program(controller=judge_resource(live))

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
