"""The interface that each kind of fault implements. The implementations are in `kinds`."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import ClassVar

from forge.app.faults.network import ALL_TRAFFIC, TrafficOptions
from forge.app.faults.targets import FaultContext
from forge.app.faults.view import LabView
from forge.app.journal import Journal
from forge.app.lab import LocatedLab
from forge.app.reconcile.link_sync import LinkSync
from forge.plan.faults.records import Fault, FaultMode, TargetType
from forge.plan.interfaces.resource_kind import ApplyContext
from praxis_frozen import Frozen

type Injection = tuple[Fault, Callable[[Fault], None]]
"""A fault to record, and the action that injects it once it is recorded."""


class FaultRequest(Frozen):
    """The targets and settings that the user has given to one `fault` command.

    Attributes:
        pod: The name of the one pod of a workload to hit, `any` to let Forge choose, or "" for all pods.
        whole_disk: If True, a power loss is refused for a volume that is a plain folder and not a disk.
    """

    lab: LocatedLab
    names: tuple[str, ...]
    traffic: TrafficOptions = ALL_TRAFFIC
    pod: str = ""
    whole_disk: bool = False


class RestoreContext(Frozen):
    """The journal, links and adapters with which a kind of fault is undone.

    Attributes:
        faults_remain: Whether other faults stay active, which may keep the target from becoming ready.
    """

    journal: Journal
    links: LinkSync
    applying: ApplyContext
    faults_remain: bool = False


class FaultKind(ABC):
    """The base class of a kind of fault, such as `kill`: how to inject, check and undo it.

    The commands, `lab.fault`, the sweep and the web page all use this interface.

    Attributes:
        mode: The fault's name, as the state stores it.
        targets: The types of target (service, cluster, node or workload) that the fault accepts.
        swept: The types of target on which `fault sweep` tries the fault.
        settings: The names of the fault's keyword arguments in `lab.fault.inject`.
        ends_processes: True if the fault ends the target's processes, so that their memory is lost.
        acts_on_traffic: True if the target keeps running, and its packets are dropped or delayed.
        acts_on_volumes: True if the fault acts on a service's named volumes, and so needs one.
        failures_are_evidence: True if a request that fails during the fault shows that the fault had
            something to act on.
        why_no_workloads: The explanation that a user gets for aiming the fault at a workload, if the fault
            refuses workloads although users may expect otherwise.
    """

    mode: ClassVar[FaultMode]
    targets: ClassVar[tuple[TargetType, ...]]
    swept: ClassVar[tuple[TargetType, ...]] = ()
    settings: ClassVar[tuple[str, ...]] = ()
    ends_processes: ClassVar[bool] = False
    acts_on_traffic: ClassVar[bool] = False
    acts_on_volumes: ClassVar[bool] = False
    failures_are_evidence: ClassVar[bool] = True
    why_no_workloads: ClassVar[str] = ""

    @abstractmethod
    def injections(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        """Validate the targets, and return for each the fault to record and the function that injects it.

        No fault is injected yet. Raises UsageError for an unsuitable target or setting, or ToolMissing.
        """

    @abstractmethod
    def restore(self, fault: Fault, context: RestoreContext) -> None:
        """Undo the fault, even if it was injected only in part, and remove it from the journal."""

    @abstractmethod
    def lapse(self, fault: Fault, lab: LabView) -> str:
        """Return why an active fault has stopped having an effect, or "" if it is still in effect.

        For example, someone may have started a killed service again.
        """

    @abstractmethod
    def missing_evidence(self, fault: Fault, lab: LabView) -> str:
        """Return why an active fault cannot have affected the test, or "" if it may have.

        For example, a disk fault proves nothing if the service has never written to the volume.
        """

    def random_settings(self, strength: float) -> dict[str, float]:  # noqa: ARG002 - for subclasses
        """Return the fault's settings, such as a delay, for one round of `lab.fault.random`.

        *strength* is from 0 for the mildest fault to 1 for the most severe.
        """
        return {}
