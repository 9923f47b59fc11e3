"""The data types that the lab monitor returns, such as `Snapshot` and `Item`.

Times are in Unix seconds, and texts have their secrets masked.
"""

from enum import StrEnum

from praxis_frozen import Frozen


class ItemHealth(StrEnum):
    """The health of a cluster, service, workload or link, as the monitor reports it."""

    HEALTHY = "healthy"
    STARTING = "starting"
    REMOVING = "removing"
    FAILING = "failing"
    FAULTED = "faulted"  # by an injected fault
    STOPPED = "stopped"  # on request
    ABSENT = "absent"  # in forge.yaml, and not created
    UNKNOWN = "unknown"  # it cannot be observed


class Item(Frozen):
    """One `cluster`, `service`, `workload`, `loadBalancer`, `forward` or `link` of a lab, with its health.

    Attributes:
        id: The item's identifier, written like a fault's target, such as `service/db`.
        summary: The item's state in a word or two, which `reason` may explain.
        parent: The id of the cluster of a workload, a load balancer or a forward.
        caption: A workload's kind, or a service's address.
        system: True for a workload that is part of Kubernetes itself.
        faults: The names of the item's active faults.
        ends: The ids of the two items that a link joins.
        attached: The name of `on_lab_network` in the constructor and in JSON.
        isolated: True for a cluster that a partition has cut off from the whole lab network.
        has_ended: True for a service that has exited or is missing.
        is_old: True if the health is from an earlier check. Nothing is checked while a command runs.
    """

    id: str
    kind: str
    name: str
    health: ItemHealth
    summary: str
    reason: str = ""
    drift: tuple[str, ...] = ()
    parent: str = ""
    caption: str = ""
    system: bool = False
    faults: tuple[str, ...] = ()
    ends: tuple[str, ...] = ()
    one_way: bool = False
    attached: bool = False
    isolated: bool = False
    has_ended: bool = False
    is_old: bool = False

    @property
    def on_lab_network(self) -> bool:
        """Whether this service or cluster is on the lab network. Such a cluster is one that Forge created."""
        return self.attached


class RunningAction(Frozen):
    """An action that a command is applying now, and since when."""

    key: str
    verb: str
    since: float


class Run(Frozen):
    """The progress of the command that holds the lab's lock. `total` is 0 while it has no plan."""

    command: str
    since: float
    total: int = 0
    done: int = 0
    failed: int = 0
    active: tuple[RunningAction, ...] = ()


class TimelineEntry(Frozen):
    """One period in a lab's timeline: a command's run, an injected fault, or an item's failure.

    `until` is None while the period lasts. `item` is the failing item's ID, or the fault's name.
    `ends_at` is the time at which an active fault with a duration will end.
    """

    at: float
    until: float | None
    health: ItemHealth
    text: str
    detail: str = ""
    item: str = ""
    ends_at: float | None = None


class Notice(Frozen):
    """A message about the whole lab, such as "The lab is stopped". `excerpt` may have several lines."""

    health: ItemHealth
    title: str
    text: str = ""
    excerpt: str = ""


class Snapshot(Frozen):
    """The health of a lab and all its items at one moment.

    Attributes:
        phase: `up`, `stopped`, `suspended`, `down`, or `unknown` if the state is unreadable.
        needs: Pairs of item ids, of which the first depends on the second.
        drift: The drift messages of all resources, worded as in `status`.
        timeline: Runs, faults and failures: ongoing ones first, and then the newest.
        faults: The names of the active faults.
    """

    name: str
    phase: str
    runtime: str = ""
    subnet: str = ""
    items: tuple[Item, ...] = ()
    needs: tuple[tuple[str, str], ...] = ()
    drift: tuple[str, ...] = ()
    run: Run | None = None
    timeline: tuple[TimelineEntry, ...] = ()
    notices: tuple[Notice, ...] = ()
    faults: tuple[str, ...] = ()

    def item(self, item_id: str) -> Item | None:
        """Return the item with this id, if there is one."""
        return next((item for item in self.items if item.id == item_id), None)


class ItemEvent(Frozen):
    """One event that the web page lists for a cluster, workload, service or link.

    It is a Kubernetes Event, an action of Forge, or a failure that the monitor has observed.
    """

    at: float
    text: str
    warning: bool = False


class Details(Frozen):
    """The details that the web page shows for one selected cluster, service, workload or link.

    Attributes:
        addresses, facts: Pairs of a label and a value.
        events: The item's events, newest first.
        problem: Why some details could not be read.
    """

    addresses: tuple[tuple[str, str], ...] = ()
    facts: tuple[tuple[str, str], ...] = ()
    events: tuple[ItemEvent, ...] = ()
    problem: str = ""


class LogTail(Frozen):
    """The end of a log.

    If it cannot be shown, `problem` says why. `sources` lists a workload's containers.
    """

    text: str = ""
    source: str = ""
    sources: tuple[str, ...] = ()
    problem: str = ""
