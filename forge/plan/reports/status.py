"""Compute `status`: the desired, recorded and live state of each resource, and its drift."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from enum import StrEnum

from forge.errors import ForgeError
from forge.plan.captures import describe_moves
from forge.plan.details import Mark
from forge.plan.faults.records import Fault
from forge.plan.images.build_inputs import changed_inputs_text
from forge.plan.network.balanced_services import BalancedService
from forge.plan.objects import ObjectRef
from forge.plan.readiness.lifetimes import starts_again
from forge.plan.readiness.states import Cause, Verdict, are_judged
from forge.plan.resources import StepResource
from forge.plan.values import Desired, Key, Observed, Owner, Phase, Recorded, RecordPhase
from forge.probes.result import ProbeResult
from forge.spec.lifetime import Lifetime
from praxis_frozen import Frozen

NOT_CREATED = "not created yet"


class Health(StrEnum):
    """The result of a resource's health check, as `status` shows it.

    NONE means that the resource has no check or is not running, or that nothing shows whether it works.
    """

    HEALTHY = "healthy"
    UNHEALTHY = "unhealthy"
    NONE = "none"


class WorkloadStatus(Frozen):
    """A workload, Job or bare pod, with the numbers of `kubectl get`.

    Attributes:
        ready, wanted: The numbers of ready and of desired pods. For a Job, the numbers of succeeded pods and
        of required completions.
        created_at: Unix seconds.
    """

    cluster: str
    ref: ObjectRef
    verdict: Verdict
    ready: int
    wanted: int
    restarts: int
    created_at: float


class HealthReport(Frozen):
    """The result of checking one resource's health once.

    Attributes:
        probe: The result of the health check, or None if there is no evidence.
        remarks: Warnings for the user, which do not make the resource unhealthy.
        is_judged: False if nothing shows whether the resource works.
        endpoints: Where this machine reaches a service without an image, as `up` prints it.
        workloads: For a step, the status of each of its workloads.
        is_not_listening: As in `Verdict`.
    """

    probe: ProbeResult | None = None
    remarks: tuple[str, ...] = ()
    is_judged: bool = True
    endpoints: tuple[str, ...] = ()
    workloads: tuple[WorkloadStatus, ...] = ()
    is_not_listening: bool = False

    @classmethod
    def of_objects(cls, verdicts: Mapping[str, Verdict]) -> HealthReport:
        """Combine the verdicts on a step's objects, keyed by object name, into one report."""
        remarks = tuple(f"{name}: {one.remark}" for name, one in verdicts.items() if one.remark)
        problems = [f"{name}: {one.reason}" for name, one in verdicts.items() if one.cause is not Cause.NONE]
        if problems or are_judged(verdicts.values()):
            return cls(ProbeResult(not problems, "; ".join(problems)), remarks)
        return cls(None, remarks, is_judged=False)


class ResourceStatus(Frozen):
    """One row of `status`: a resource's desired, recorded and live state, its health and its drift.

    A state is None if it is absent. `drift` has one message for each difference between the states. For a
    step whose last run has not succeeded, `unfinished` is `failed`, `interrupted` or `applying`.
    """

    key: Key
    desired: Desired | None
    recorded: Recorded | None
    live: Observed | None
    health: Health
    health_detail: str
    drift: tuple[str, ...]
    remarks: tuple[str, ...] = ()
    endpoints: tuple[str, ...] = ()
    workloads: tuple[WorkloadStatus, ...] = ()
    unfinished: str = ""
    is_not_listening: bool = False

    @property
    def title(self) -> str:
        """The row's title in `status`: the resource's key, and the names of any Helm releases it installs."""
        names = [release.name for release in self.recorded.releases] if self.recorded else []
        if self.desired is not None and isinstance(self.desired.resource, StepResource):
            releases = (leaf.helm_release() for leaf in self.desired.resource.step.leaves())
            names = [release.name for release in releases if release]
        return f"{self.key} (release {', '.join(dict.fromkeys(names))})" if names else str(self.key)

    @property
    def ok(self) -> bool:
        return not self.drift and self.health is not Health.UNHEALTHY


def with_reasons(row: ResourceStatus, rewrite: Callable[[str], str]) -> ResourceStatus:
    """Return a row after *rewrite* has changed each text that can quote a program or a resource."""
    workloads = []
    for one in row.workloads:
        old = one.verdict
        new = replace(
            old, reason=rewrite(old.reason), remark=rewrite(old.remark), unnamed=rewrite(old.unnamed)
        )
        workloads.append(replace(one, verdict=new))
    remarks = tuple(dict.fromkeys(map(rewrite, row.remarks)))
    detail = rewrite(row.health_detail)
    return replace(row, health_detail=detail, remarks=remarks, workloads=tuple(workloads))


class LabStatus(Frozen):
    """The status of a whole lab.

    Attributes:
        is_up: True if the lab has recorded or live resources, other than those that `down` keeps.
        last_operation: The last command and its outcome, if any.
        config_error: Set if forge.yaml is invalid. The rows then show only recorded and live state.
        is_stopped: True if `stop` has halted the lab, and none of the halted resources has started since.
        overdue: The faults that should have ended by now.
        lapsed: The name of each fault that has lost its effect, with the reason.
        is_suspended: True if `suspend` has frozen the lab.
        attached_to: For an attachment, a phrase such as `the Compose project shop`.
        load_balancers: The LoadBalancer Services of the running clusters.
        test_volumes: The volumes that tests made beside kept data, and that any `down` deletes.
    """

    environment: str
    runtime: str
    is_up: bool
    last_operation: str
    rows: tuple[ResourceStatus, ...]
    config_error: ForgeError | None = None
    faults: tuple[Fault, ...] = ()
    is_stopped: bool = False
    overdue: tuple[Fault, ...] = ()
    lapsed: tuple[tuple[str, str], ...] = ()
    is_suspended: bool = False
    attached_to: str = ""
    load_balancers: tuple[BalancedService, ...] = ()
    test_volumes: tuple[str, ...] = ()

    @property
    def ok(self) -> bool:
        """Whether the lab has a valid forge.yaml, and no drifted or unhealthy resource.

        It is also False if a fault has outlasted its duration or lost its effect early, or if an attached
        project has no containers left.
        """
        has_bad_fault = bool(self.overdue or self.lapsed)
        # An attachment has no rows once the user has removed its containers. Without this check, the empty
        # list would count as healthy.
        if self.attached_to and not self.rows:
            return False
        return self.config_error is None and not has_bad_fault and all(row.ok for row in self.rows)


def resource_status(
    key: Key,
    desired: Desired | None,
    recorded: Recorded | None,
    live: Observed | None,
    report: HealthReport | None,
    owner: Owner | None = None,
    *,
    judged: bool = True,
    why_down: str = "",
) -> ResourceStatus:
    """Build a resource's status.

    Args:
        owner: The lab's name and id, or None before the first `up`, when nothing counts as drift.
        judged: Whether forge.yaml loaded, so that a missing `desired` means the resource was removed from it.
        why_down: The message for a resource that `is_down`.
    """
    health, detail = Health.NONE, ""
    report = report or HealthReport()
    if (probe := report.probe) is not None:
        health, detail = (Health.HEALTHY if probe.ok else Health.UNHEALTHY), probe.detail
    drift = _drift(desired, recorded, live, owner, why_down, judged=judged) if owner is not None else ()
    return ResourceStatus(
        key,
        desired,
        recorded,
        live,
        health,
        detail,
        drift,
        report.remarks,
        report.endpoints,
        report.workloads,
        is_not_listening=report.is_not_listening,
    )


def with_unfinished_run(
    row: ResourceStatus, began_at: float, outcome: str, *, is_locked: bool
) -> ResourceStatus:
    """Return a step's row marked as `failed`, `interrupted` or `applying`, if its run is unfinished.

    Args:
        began_at: When the last command that changed the lab began, in Unix seconds.
        outcome: That command's recorded outcome. It stays `running` if the command is killed.
        is_locked: True if a command holds the lab's lock, and so is changing the lab at this moment.
    """
    record = row.recorded
    if row.key.kind != "step" or record is None or record.phase is not RecordPhase.CREATING:
        return row
    if row.live is None and row.drift:  # a command that fails leaves nothing to observe
        row = replace(row, drift=("its last run did not finish",))
    # A record that is older than the last command was left by an earlier command. So the last command's
    # outcome says nothing about this step.
    if record.at < began_at or outcome not in ("running", "interrupted"):
        return replace(row, unfinished="failed")
    if outcome == "running" and is_locked:
        return replace(row, unfinished="applying", drift=("another command is applying it now",))
    return replace(row, unfinished="interrupted")


def _drift(
    desired: Desired | None,
    recorded: Recorded | None,
    live: Observed | None,
    owner: Owner,
    why_down: str,
    *,
    judged: bool,
) -> tuple[str, ...]:
    """Describe each difference between desired, recorded and live state."""
    found: list[str] = []
    if desired is None and live is not None and live.key.kind in ("image", "volume"):
        return ()  # `up` never removes these
    if live is not None and live.owner != owner and not (desired and not desired.owned):
        return ("its name is taken by a resource that this lab does not own",)
    if judged and desired is None and live is not None:
        found.append("no longer in forge.yaml")
    if desired is not None and desired.start and live is None:
        found.append("missing" if recorded is not None else NOT_CREATED)
    if desired is not None and desired.owned and live is not None:
        is_modified = live.fingerprint is None and live.phase is Phase.BROKEN
        applied = recorded.fingerprint if is_modified and recorded else live.fingerprint
        # A template cannot read the address of a stopped cluster, which is no edit.
        if not desired.fingerprint:
            if applied != "" and live.phase is not Phase.STOPPED:
                found.append("reads a value that only `up` can find")
        elif applied != desired.fingerprint:
            found.append("configuration differs from forge.yaml")
    is_built = desired is not None and not desired.owned and desired.in_place and live is not None
    if is_built and live and desired and recorded and recorded.fingerprint != desired.fingerprint:
        found.append(changed_inputs_text(live))
    if live is not None and recorded is not None:
        found += describe_moves(recorded, live.moved_captures)
    if live is not None and is_down(live, desired, recorded):
        found.append(why_down)
    return tuple(found)


def is_down(live: Observed, desired: Desired | None, recorded: Recorded | None) -> bool:
    """Return True if a resource does not run although it should."""
    if live.phase is Phase.STOPPED:
        return not (recorded and recorded.stopped)
    if live.mark is Mark.EXITED:
        return desired is not None and starts_again(desired)
    if live.mark is Mark.REPEAT_FAILED:
        # A declared job has done its work once, so a failed repeat leaves the lab whole.
        return desired is None or desired.lifetime is not Lifetime.JOB
    return live.phase in (Phase.FAILED, Phase.BROKEN, Phase.STARTING)
