"""Decide which fault buttons the web UI shows for a service, cluster, workload or link.

One definition gives both the command line that a button shows and the API call that it makes.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import field
from typing import Any

from forge.api import Faults, Item, ItemHealth, Snapshot, fault_kinds
from praxis_frozen import Frozen

_SCALABLE = ("Deployment", "StatefulSet", "ReplicaSet")
_RUNS = (ItemHealth.HEALTHY, ItemHealth.STARTING, ItemHealth.FAILING)
_FLAGS = {"peers": "--peer", "duration": "--for"}


class FaultButton(Frozen):
    """A button on the page that injects or restores a fault.

    Attributes:
        action: The button's id, such as `stop`, which is unique among the buttons of one item.
        arguments: The words after `praxis-forge fault` in the command line that does the same.
    """

    action: str
    label: str
    arguments: tuple[str, ...]
    run: Callable[[Faults], object] = field(compare=False)


class Choice(Frozen):
    """A setting of the fault buttons, such as their duration.

    `values` holds the pairs of a value and its label that the user can choose from. The first is the default.
    """

    name: str
    label: str
    values: tuple[tuple[str, str], ...]

    def of(self, chosen: Mapping[str, str]) -> str:
        """Return this setting's value in *chosen* if it is valid, and otherwise the default."""
        return next((v for v, _ in self.values if v == chosen.get(self.name)), self.values[0][0])


class Group(Frozen):
    title: str
    offers: Sequence[FaultButton]
    choices: Sequence[Choice] = ()


_DURATION = Choice(
    "duration", "Lasts", (("", "until restored"), ("10s", "10 s"), ("1m", "1 min"), ("5m", "5 min"))
)
_DELAY = Choice("by", "Delay", (("200ms", "200 ms"), ("20ms", "20 ms"), ("80ms", "80 ms"), ("2s", "2 s")))
_LOSS = Choice("percent", "Loss", (("10", "10%"), ("2", "2%"), ("50", "50%")))


def offers(lab: Snapshot, item_id: str, chosen: Mapping[str, str]) -> list[Group]:
    """Return the groups of fault buttons that the web UI shows for a service, cluster, workload or link.

    *chosen* holds the user's settings, such as the duration. For an empty *item_id*, the only button is
    "Restore all", and only if a fault is active. A lab that is not up has no buttons.
    """
    if lab.phase == "up" and not item_id and any(item.faults for item in lab.items):
        return [
            Group("Faults", [FaultButton("restore", "Restore all", ("restore", "--all"), Faults.restore)])
        ]
    item = lab.item(item_id)
    if lab.phase != "up" or item is None:
        return []
    duration = _DURATION.of(chosen)
    whole = [_injection(mode, item.id, duration=duration) for mode in _modes(item)]
    network, choices = _network(lab, item, chosen)
    restores = [_restore(name) for name in item.faults]
    lasts = [_DURATION] if whole or network else []
    if item.kind in ("service", "workload") and whole and network:
        return [Group("Faults", restores + whole, lasts), Group("Network faults", network, lasts + choices)]
    everything = restores + whole + network
    return [Group("Faults", everything, [*lasts, *choices])] if everything else []


def _runs(item: Item) -> bool:
    """Whether an item runs. A fault that halts its target is named after that target."""
    is_only_impaired = item.health is ItemHealth.FAULTED and item.id not in item.faults
    return not item.has_ended and (item.health in _RUNS or is_only_impaired)


def _modes(item: Item) -> tuple[str, ...]:
    """Return the kinds of fault that the web UI offers for an item, other than network and disk faults.

    Examples are `stop` and `kill`. Only a running service, scalable workload or cluster gets them, and a
    cluster only if it is on the lab's network.
    """
    is_scalable = item.kind == "workload" and item.caption in _SCALABLE
    is_own_cluster = item.kind == "cluster" and item.on_lab_network
    if not _runs(item) or not (item.kind == "service" or is_scalable or is_own_cluster):
        return ()
    modes = []
    for kind in fault_kinds():
        if item.kind in kind.targets and not kind.acts_on_traffic and not kind.acts_on_volumes:
            modes.append(kind.mode.value)
    return tuple(modes)


def _network(lab: Snapshot, item: Item, chosen: Mapping[str, str]) -> tuple[list[FaultButton], list[Choice]]:
    if item.kind == "link":
        (target, peer), choices = item.ends, []
        first, second = (end.partition("/")[2] for end in item.ends)
        ways = f"{first} → {second}", f"{second} → {first}"
    elif item.kind == "workload" and item.caption in _SCALABLE and _runs(item):
        if lab.runtime == "embedded":
            return [], []
        peers = Choice("peer", "With", (("", "all others"), *_peers_in_cluster(lab, item)))
        target, peer, choices, ways = item.id, peers.of(chosen), [peers], ("outgoing", "incoming")
    elif item.on_lab_network and _runs(item) and _peers(lab, item):
        peers = Choice("peer", "With", _peers(lab, item))
        target, peer, choices, ways = item.id, peers.of(chosen), [peers], ("outgoing", "incoming")
    else:
        return [], []
    direction = Choice("direction", "Traffic", (("", "both ways"), ("out", ways[0]), ("in", ways[1])))
    settings = {one.name: one.of(chosen) for one in (_DELAY, _LOSS)}
    settings |= {"peers": peer, "direction": direction.of(chosen)}
    target_type = target.partition("/")[0] if item.kind == "link" else item.kind
    found = []
    for kind in fault_kinds():
        if kind.acts_on_traffic and target_type in kind.targets:
            values = {name: value for name, value in settings.items() if name in kind.settings}
            found.append(_injection(kind.mode.value, target, **values, duration=_DURATION.of(chosen)))
    amounts = [_LOSS] if item.kind == "workload" else [_DELAY, _LOSS]
    return found, [*choices, direction, *amounts]


def _peers(lab: Snapshot, item: Item) -> tuple[tuple[str, str], ...]:
    """Return the peers that a network fault of a service or a cluster can have, with their labels."""
    peers = []
    for other in lab.items:
        if other.on_lab_network and other.health is not ItemHealth.ABSENT and other.id != item.id:
            peers.append((other.id, other.name))
    if peers:
        peers.insert(0, ("", "all but this machine"))
    if item.kind == "service":
        is_name_taken = any(lab.item(f"{kind}/host") for kind in ("service", "cluster"))
        peers.append(("machine/host" if is_name_taken else "host", "this machine"))
    return tuple(peers)


def _peers_in_cluster(lab: Snapshot, item: Item) -> Iterator[tuple[str, str]]:
    for other in lab.items:
        if other.parent == item.parent and other.caption in _SCALABLE and not other.system:
            yield other.id, "its other pods" if other.id == item.id else other.name
    yield f"{item.parent.removeprefix('cluster/')}/api", "the API server"


def _restore(name: str) -> FaultButton:
    return FaultButton(f"restore {name}", "Restore", ("restore", name), lambda fault: fault.restore(name))


def _injection(mode: str, target: str, **settings: str) -> FaultButton:
    """Return the button that injects one kind of fault into a target.

    Args:
        settings: The keyword arguments of `Faults.inject`, such as `duration`. An empty value means the
            default.
    """
    given = {name: value for name, value in settings.items() if value}
    flags = (word for name, value in given.items() for word in (_FLAGS.get(name, f"--{name}"), value))
    keywords: dict[str, Any] = {
        name: float(value) if name == "percent" else value for name, value in given.items()
    }
    return FaultButton(
        mode, mode.title(), (mode, target, *flags), lambda f: f.inject(mode, target, **keywords)
    )
