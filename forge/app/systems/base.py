"""The interface of a system under test, and its implementation for a lab that Forge creates."""

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

from forge.plan.faults.records import Fault
from forge.plan.values import Desired, Key
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from forge.spec.redaction.origins import KnownValues


class Traits(Frozen):
    """What Forge may do to one type of system, and what it can rely on there.

    Attributes:
        is_declared: forge.yaml describes the system, so Forge creates it, starts what has exited, and
            notices edits.
        keeps_addresses: A service comes back from a restart at the same address and host ports.
        has_ordered_ports: The ports of a service are in the order in which the user wrote them.
        kills_on_nodes: Pods are killed through their nodes, although Forge did not create the cluster.
        why_no_disk_faults: Why disk faults are refused, or empty if they work.
    """

    is_declared: bool
    keeps_addresses: bool
    has_ordered_ports: bool
    kills_on_nodes: bool = False
    why_no_disk_faults: str = ""


class Wording(Frozen):
    """The parts of Forge's messages that depend on the type of system.

    Attributes:
        ends_faults: The command, besides `fault restore`, that ends all faults.
        lists_workloads: The command that lists the workloads.
        when_down: The title and the advice for a system in which nothing runs.
        after_failed_run: The advice after a failed restore, or empty to suggest `up` and `down`.
        after_sweep: The last line of a sweep or drill that leaves the system working.
    """

    ends_faults: str
    lists_workloads: str
    when_down: tuple[str, str]
    after_failed_run: str
    after_sweep: str


class System(Protocol):
    """What faults are injected into. Its `str` is a phrase such as `the Compose project shop`."""

    @property
    def traits(self) -> Traits: ...

    @property
    def wording(self) -> Wording: ...

    def refresh(self) -> None:
        """Look up the containers or workloads again, if another tool may have replaced them."""

    def require_selected(self) -> None:
        """Raise UsageError if the user's shell means another system, so that no fault may be injected."""

    def found_resources(self) -> dict[Key, Desired] | None:
        """Return the resources that the last lookup found, or None if forge.yaml declares them."""

    def add_secrets(self, known: KnownValues) -> None:
        """Add the secrets that no file of Forge's holds to *known*, so that they are masked."""

    def with_container_ids(self, faults: Sequence[Fault]) -> Sequence[Fault]:
        """Return new faults with what `outside_lapses` needs to recognise their containers later."""

    def outside_lapses(self, faults: Sequence[Fault]) -> Mapping[str, str]:
        """Return the reason for each of these faults that another tool has ended, by the fault's name."""

    def why_no_network_fault(self, target: Key, peers: Sequence[Key]) -> str:
        """Return why a network fault cannot act between a target and these peers, or an empty string."""

    def restart_command(self, services: Collection[str]) -> str:
        """Return the command with which the user restarts these services, in backticks."""


class OwnLab:
    """A lab that Forge creates from forge.yaml, as opposed to an attached project or cluster."""

    traits = Traits(is_declared=True, keeps_addresses=True, has_ordered_ports=True)
    wording = Wording(
        ends_faults="up",
        lists_workloads="stack status",
        when_down=("The lab is down", "`praxis-forge up` creates it."),
        after_failed_run="",
        after_sweep="The lab is still up. Remove it with `praxis-forge down`.",
    )

    def __str__(self) -> str:
        return "this lab"

    def refresh(self) -> None:
        pass

    def require_selected(self) -> None:
        pass

    def found_resources(self) -> dict[Key, Desired] | None:
        return None

    def add_secrets(self, known: KnownValues) -> None:
        pass

    def with_container_ids(self, faults: Sequence[Fault]) -> Sequence[Fault]:
        return faults

    def outside_lapses(self, faults: Sequence[Fault]) -> Mapping[str, str]:  # noqa: ARG002
        return {}

    def why_no_network_fault(self, target: Key, peers: Sequence[Key]) -> str:  # noqa: ARG002
        return ""

    def restart_command(self, services: Collection[str]) -> str:
        return f"`praxis-forge service restart {' '.join(sorted(services))}`"


OWN_LAB: System = OwnLab()
