"""Observe a workload or a forward for a wait."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from forge.app.readiness.builds import NodeBuilds
from forge.errors import Unhealthy
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness import Cause, Program, Verdict
from forge.plan.resources import ForwardResource
from forge.plan.values import Key
from forge.stack.pod_status import diagnostics, pods_of
from forge.stack.readiness import program_of
from forge.stack.rollout import KINDS


@dataclass(eq=False)
class WorkloadTarget:
    """A workload, Job or bare pod of the step *owner*. A deleted one leaves nothing to wait for."""

    lab: LabAdapters
    owner: Key
    ref: ObjectRef
    builds: NodeBuilds
    reloaded_at: float = 0.0
    _objects: Sequence[Object] = field(default=(), repr=False)
    _pods: Sequence[Object] = field(default=(), repr=False)

    def __str__(self) -> str:
        return f"{self.ref} in {self.owner.cluster}"

    def observe(self) -> Program:
        kube = self.lab.kube(str(self.owner.cluster))
        live = kube.get(*self.ref.address)
        if live is None or live["metadata"].get("deletionTimestamp"):
            return Program()
        self._objects = [live]
        self._pods = [live] if self.ref.kind == "Pod" else pods_of(kube, live)
        program = program_of(live, self._pods, self._allowed_images(live))
        containers = []
        for one in program.containers:
            containers.append(
                replace(one, image_id=self.builds.image_id(one.image_id)) if one.builds else one
            )
        return replace(program, containers=containers, reloaded_at=self.reloaded_at)

    def _allowed_images(self, live: Object) -> Mapping[str, Collection[str]]:
        """Other kinds are not restarted for a new build, and are only named."""
        if self.ref.kind not in KINDS:
            return {}
        containers = live["spec"].get("template", {}).get("spec", {}).get("containers", ())
        return {one["name"]: self.builds.ids_of(one.get("image", "")) for one in containers}

    def failure(self, verdict: Verdict) -> Unhealthy:
        cluster = str(self.owner.cluster)
        return Unhealthy(
            "FG0767",
            f"{self.ref} did not become available",
            why=verdict.reason,
            hint=f"run: praxis-forge cluster kubectl {cluster} -- -n {self.ref.namespace} get pods",
            changed=True,
            detail=diagnostics(self.lab.kube(cluster), self._objects, self._pods, verdict.pod),
        )


@dataclass(eq=False)
class ForwardTarget:
    """A forward is ready once a pod has accepted a connection through it."""

    lab: LabAdapters
    owner: Key
    forward: ForwardResource

    def __str__(self) -> str:
        return str(self.owner)

    def observe(self) -> Program:
        access = self.lab.clusters.access(self.forward.target.cluster)
        reason = self.lab.forwards.try_connection(self.forward, access)
        return Program(controller=Verdict(Cause.STARTING, reason) if reason else Verdict())

    def failure(self, verdict: Verdict) -> Unhealthy:
        return Unhealthy(
            "FG0767",
            f"{self.forward.target} accepts no connection",
            why=verdict.reason,
            hint="check the Service's selector and targetPort, and the address that its pods listen on",
            changed=True,
        )
