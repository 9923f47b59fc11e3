"""The readiness checks for Kubernetes workloads and for port forwards."""

import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from forge.app.readiness.builds import PULL_POLICY_HINT, NodeBuilds
from forge.app.readiness.owned import OwnedWorkload
from forge.app.readiness.waits import is_uptime_configured
from forge.app.workloads import unless_refused
from forge.errors import Unhealthy
from forge.host.system.cpu_waits import pod_cpu_wait_s
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness.states import Cause, ContainerState, Program, Verdict, judge
from forge.plan.reports.status import WorkloadStatus
from forge.plan.resources import ForwardResource
from forge.plan.values import Key
from forge.stack.pods.workload_status import workload_status
from forge.stack.readiness.custom_resources import is_custom
from forge.stack.readiness.deleted_jobs import deleted_job_program, finished_job
from forge.stack.readiness.objects import program_of
from forge.stack.readiness.owned_runs import is_run, judge_run
from forge.stack.readiness.pod_status import creation_rejection, diagnostics, pods_of
from forge.stack.readiness.rollout import KINDS
from forge.stack.readiness.unblock import stuck_rollout_hint

_EVENT_DELAY_S = 2.0
"""How long after a Job's deletion its last status or Event may still arrive."""


@dataclass(eq=False)
class WorkloadTarget:
    """Readiness check for a Kubernetes workload, Job or bare pod.

    If the object was deleted, there is nothing to wait for, unless it is a Job.

    Attributes:
        owner: The step that the workload belongs to.
        builds: The lab's current image builds, which its pods should run. None if images are not checked.
        reloaded_at: When this run changed the workload, in Unix seconds.
        root: The applied object, such as a custom resource, that owns the workload. None if a step applied
            the workload itself.
        last_success: The creation timestamp of the newest Job or pod under `root` that has succeeded, or "".
    """

    lab: LabAdapters
    owner: Key
    ref: ObjectRef
    builds: NodeBuilds | None = None
    reloaded_at: float = 0.0
    root: ObjectRef | None = None
    last_success: str = ""
    _objects: Sequence[Object] = field(default=(), repr=False)
    _pods: Sequence[Object] = field(default=(), repr=False)
    _missed_at: float = 0.0
    _is_gone: bool = False

    @classmethod
    def of_owned(cls, lab: LabAdapters, owned: OwnedWorkload) -> WorkloadTarget:
        return cls(lab, owned.step, owned.ref, root=owned.root, last_success=owned.last_success)

    def __str__(self) -> str:
        return f"{self.ref} in {self.owner.cluster}"

    def observe(self) -> Program:
        kube = self.lab.kube(str(self.owner.cluster))
        live = kube.get(*self.ref.address)
        if live is not None and self.ref.is_job:
            self.lab.job_history(str(self.owner.cluster)).note(live)
        self._is_gone = live is None
        if live is None or live["metadata"].get("deletionTimestamp"):
            return self._deleted_job(kube) if self.ref.is_job else Program()
        self._objects = [live]
        self._pods = [live] if self.ref.kind == "Pod" else pods_of(kube, live)
        program = program_of(live, self._pods, self._allowed_images(live))
        if program.controller.cause is Cause.STARTING and not self._pods:
            reason = creation_rejection(kube, live) or program.controller.reason
            program = replace(program, controller=Verdict(Cause.STARTING, reason))
        if self.root is not None:
            program = self._as_operand(kube, live, program)
        containers = []
        for one in program.containers:
            image_id = self.builds.image_id(one.image_id) if self.builds and one.builds else one.image_id
            containers.append(replace(one, image_id=image_id, cpu_wait_s=self._cpu_wait_s(one)))
        return replace(program, containers=containers, reloaded_at=self.reloaded_at)

    def status(self, verdict: Verdict) -> WorkloadStatus | None:
        """Return the workload's status as `observe` last saw it, or None if `observe` has never found it."""
        if not self._objects:
            return None
        return workload_status(str(self.owner.cluster), self._objects[0], self._pods, verdict)

    def earlier_build(self) -> str:
        """Return the outdated image that a Job or bare pod runs, or "". New builds do not restart those."""
        if self.builds is None or self.ref.kind in KINDS:
            return ""
        return next(filter(None, map(self.builds.earlier_build_in, self._pods)), "")

    def _cpu_wait_s(self, container: ContainerState) -> float:
        """Return how long a new container has waited for a CPU, or 0 if FORGE_MIN_UPTIME is set."""
        if is_uptime_configured() or not container.id or not container.may_be_too_new(time.time()):
            return 0.0
        uids = {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in self._pods}
        return pod_cpu_wait_s(uids[container.pod], container.id)

    def _as_operand(self, kube: Kube, live: Object, program: Program) -> Program:
        """Adjust the readiness state of a workload that an operator owns, for what the operator will fix.

        The operator replaces old pods and retries failed Jobs itself, so neither has to fail the wait.
        """
        if program.controller.cause is Cause.HELD:
            reason = f"its operator has yet to replace its pods: {program.controller.reason}"
            return replace(program, controller=Verdict(Cause.STARTING, reason))
        verdict = judge(program)
        if verdict.cause is Cause.NONE or not is_run(live):
            return program
        for_lab = judge_run(live, verdict, self._owning_resources(kube, live), self.last_success)
        return program if for_lab == verdict else Program(controller=for_lab)

    def _owning_resources(self, kube: Kube, live: Object) -> list[Object]:
        """Fetch the custom resources among a workload's direct owners and its `root`.

        `root` is the object that a step applied and that owns the workload, perhaps through other objects.
        """
        addresses = {}
        for one in live["metadata"].get("ownerReferences") or ():
            addresses[one["uid"]] = (one["apiVersion"], one["kind"], self.ref.namespace, one["name"])
        if self.root is not None:
            addresses[self.root.uid] = self.root.address
        owners = [unless_refused(partial(kube.get, *one)) for one in addresses.values() if is_custom(one[0])]
        return [owner for owner in owners if owner is not None]

    def _deleted_job(self, kube: Kube) -> Program:
        history = self.lab.job_history(str(self.owner.cluster))
        if self.root is not None:  # an operator may delete a Job that it no longer needs
            job = finished_job(kube, history, self.ref)
            return Program() if job is None else self._as_operand(kube, job, program_of(job, ()))
        # This Job has no TTL and was gone before the wait saw it. A later step has deleted it, or else the
        # drift check reports it.
        if not self.ref.is_self_deleting and not self._objects:
            return Program()
        program = deleted_job_program(kube, history, self.ref, self.owner)
        self._missed_at = self._missed_at or time.monotonic()
        is_unknown = program.controller.cause is Cause.HELD
        if is_unknown and time.monotonic() < self._missed_at + _EVENT_DELAY_S:
            return Program(controller=replace(program.controller, cause=Cause.TOO_NEW))
        return program

    def _allowed_images(self, live: Object) -> Mapping[str, Collection[str]]:
        """Return, by container name, the IDs of the lab's image builds that the workload's pods may run.

        The result is empty if images are not checked. It is also empty for a Job or a bare pod, which Forge
        does not restart for a new build.
        """
        if self.builds is None or self.ref.kind not in KINDS:
            return {}
        containers = live["spec"].get("template", {}).get("spec", {}).get("containers", ())
        return {one["name"]: self.builds.ids_of(one.get("image", "")) for one in containers}

    def failure(self, verdict: Verdict) -> Unhealthy:
        cluster = str(self.owner.cluster)
        what = f"{self.ref} did not {'complete' if self.ref.is_job else 'become available'}"
        return Unhealthy(
            "FG0767",
            f"{what}; {self.root} owns it" if self.root else what,
            why=verdict.reason,
            hint=self._hint(verdict),
            changed=True,
            detail=diagnostics(self.lab.kube(cluster), self._objects, self._pods, verdict.pod),
        )

    def _hint(self, verdict: Verdict) -> str:
        pods = [pod for pod in self._pods if pod["metadata"]["name"] == verdict.pod]
        if self.builds is not None and any(map(self.builds.pulls_instead, pods)):
            return PULL_POLICY_HINT
        if self.ref.is_job and self.root is None and verdict.cause is Cause.ENDED:
            return f"to run it again: praxis-forge up --replace {self.owner}"
        kubectl = f"praxis-forge cluster kubectl {self.owner.cluster} -- -n {self.ref.namespace}"
        if self.root is not None and self.ref.kind in ("Job", "Pod") and verdict.cause is Cause.ENDED:
            if self._is_gone:
                return (
                    f"the Job is gone; its failure counts until a later one completes or you edit {self.root}"
                )
            name = f"{self.ref.kind.lower()}/{self.ref.name}"
            return f"if this failure no longer matters: {kubectl} delete {name}"
        cluster = str(self.owner.cluster)
        stuck = (
            ""
            if self.root
            else stuck_rollout_hint(self._objects, self.lab.kube(cluster), cluster, time.time())
        )
        return stuck or f"run: {kubectl} get pods"


@dataclass(eq=False)
class ForwardTarget:
    """Readiness check for a port forward: ready once a pod has accepted a connection through it."""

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
