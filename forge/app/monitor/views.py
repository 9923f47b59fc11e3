"""What a monitor reports. Times are in Unix seconds, and texts have their secrets masked."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class ItemHealth(StrEnum):
    """`healthy`, `starting`, `failing`, `faulted`, `stopped`, `absent` or `unknown`."""

    HEALTHY = "healthy"
    STARTING = "starting"
    FAILING = "failing"
    FAULTED = "faulted"  # by an injected fault
    STOPPED = "stopped"  # on request
    ABSENT = "absent"  # in forge.yaml, and not created
    UNKNOWN = "unknown"  # it cannot be observed


@dataclass(frozen=True, slots=True)
class Item:
    """A `cluster`, `service`, `workload` or `link`.

    id: as a fault's target is written. summary: its state in a word or two, which `reason` may explain.
    parent: a workload's cluster. caption: a workload's kind, or a service's address. system: it is a part of
    Kubernetes. faults: the names of the active ones. ends: the ids that a link joins. attached: it is on
    the lab network. isolated: a fault has cut it off from all of that.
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


@dataclass(frozen=True, slots=True)
class RunningAction:
    """An action that a command is applying now, and since when."""

    key: str
    verb: str
    since: float


@dataclass(frozen=True, slots=True)
class Run:
    """The command that holds the lab's lock. `total` is 0 while it has no plan."""

    command: str
    since: float
    total: int = 0
    done: int = 0
    failed: int = 0
    active: tuple[RunningAction, ...] = ()


@dataclass(frozen=True, slots=True)
class TimelineEntry:
    """A run, a fault or a failure. `until` is None while it lasts. `item` is an id, or a fault's name."""

    at: float
    until: float | None
    health: ItemHealth
    text: str
    detail: str = ""
    item: str = ""


@dataclass(frozen=True, slots=True)
class Notice:
    """A message about the whole lab, such as "The lab is stopped". `excerpt` may have several lines."""

    health: ItemHealth
    title: str
    text: str = ""
    excerpt: str = ""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A lab at one moment.

    phase: `up`, `stopped`, `suspended`, `down`, or `unknown` if the state is unreadable.
    needs: pairs of ids, of which the first depends on the second.
    drift: of every resource, as `status` words it. timeline: newest first.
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

    def item(self, item_id: str) -> Item | None:
        """Return the item with this id, if there is one."""
        return next((item for item in self.items if item.id == item_id), None)


@dataclass(frozen=True, slots=True)
class ItemEvent:
    """One event of an item on the page, such as a Kubernetes Event."""

    at: float
    text: str
    warning: bool = False


@dataclass(frozen=True, slots=True)
class Details:
    """What the page shows about one item.

    addresses, facts: pairs of a label and a value. events: newest first. problem: why some are missing.
    """

    addresses: tuple[tuple[str, str], ...] = ()
    facts: tuple[tuple[str, str], ...] = ()
    events: tuple[ItemEvent, ...] = ()
    problem: str = ""


@dataclass(frozen=True, slots=True)
class LogTail:
    """The end of a log.

    If it cannot be shown, `problem` says why. `sources` lists a workload's containers.
    """

    text: str = ""
    source: str = ""
    sources: tuple[str, ...] = ()
    problem: str = ""
