"""Build the network links that the web page shows between the lab's clusters and services.

There is one for each pair with a link from forge.yaml or a network fault.
"""

from collections.abc import Iterator

from forge.app.monitor.items import LabObservations
from forge.app.monitor.views import Item, ItemHealth
from forge.plan.faults import links
from forge.plan.faults.records import HOST, FaultMode
from forge.plan.impairment import CLEAR, CUT, Impairment, LinkResource
from forge.plan.values import Key


def link_items(found: LabObservations) -> Iterator[Item]:
    """Yield an item for each pair of clusters or services with an applied link or a network fault.

    Links to this machine (the peer `host`) get no item.
    """
    ends = [Key(kind, name) for kind in links.END_KINDS for name in found.names(kind)]
    paths = dict(links.topology(found.state.resources, found.state.faults).paths)
    faults: dict[frozenset[Key], list[str]] = {}
    for fault in found.state.faults:
        for pair in set(map(frozenset, fault.traffic.paths if fault.traffic else ())):
            faults.setdefault(pair, []).append(fault.name)
    for fault in found.state.faults:
        # The partition of a whole cluster lists no paths, but it cuts every link of that cluster.
        if fault.mode is FaultMode.PARTITION and not fault.traffic:
            cut = [pair for pair in paths if fault.name in map(str, pair)]
            paths |= dict.fromkeys(cut, CUT)
            for pair in set(map(frozenset, cut)):
                faults.setdefault(pair, []).append(fault.name)
    for first, second in sorted({(min(pair), max(pair)) for pair in paths if HOST not in pair}):
        key = Key(links.KIND, f"{links.short_name(first, ends)}:{links.short_name(second, ends)}")
        if (first, second) not in paths:
            first, second = second, first  # noqa: PLW2901 - a one-way link starts at its sender
        forward, backward = paths[first, second], paths.get((second, first), CLEAR)
        own = tuple(faults.get(frozenset((first, second)), ()))
        yield Item(
            str(key),
            "link",
            f"{first.name} {'→' if backward == CLEAR else '↔'} {second.name}",
            ItemHealth.FAULTED if own else ItemHealth.HEALTHY,
            " / ".join(dict.fromkeys(_brief(how) for how in (forward, backward) if how != CLEAR)),
            str(LinkResource(str(first), str(second), forward, backward)),
            found.drift.found.get(key, ()) if found.drift else (),
            faults=own,
            ends=(str(first), str(second)),
            one_way=backward == CLEAR,
        )


def _brief(how: Impairment) -> str:
    parts = {
        f"{how.delay_s * 1000:g} ms": how.delay_s,
        f"±{how.jitter_s * 1000:g} ms": how.jitter_s and not how.delay_s,
        f"{how.loss * 100:.3g}% loss": how.loss,
        f"{how.rate / 1e6:g} Mbit": how.rate,
    }
    return "cut" if how.is_cut else ", ".join(text for text, value in parts.items() if value)
