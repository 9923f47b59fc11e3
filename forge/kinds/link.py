"""The resource kind for `network.links`, which add delay, loss or a rate limit to network traffic.

There is one resource for each pair of clusters or services. The shaping is computed from the links recorded
in the lab's state, so both `apply` and `remove` just make the network match that state.
"""

from dataclasses import replace
from typing import Any, Final

from forge.durations import seconds
from forge.errors import ToolMissing
from forge.plan.faults import links
from forge.plan.fingerprint import fingerprint
from forge.plan.impairment import CLEAR, Impairment, LinkResource
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.values import Change, Desired, Key, Need, Observed
from forge.spec.links import Link, bits_per_second, fraction
from forge.spec.model import Environment

KIND: Final = links.KIND


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return a resource for each pair of clusters or services whose traffic is impaired.

    A later entry of `network.links` overrides the fields that it sets.
    """
    if spec.spec.network is None or not spec.spec.network.links:
        return ()
    ends = [Key("cluster", c.name) for c in spec.spec.clusters]
    ends += [Key("service", s.name) for s in spec.spec.services]
    by_name = {name: end for end in ends for name in (end.name, str(end))}
    paths: dict[tuple[Key, Key], Impairment] = {}
    for link in spec.spec.network.links:
        values = _values(link)
        for sender, receiver in link.directions:
            pair = (by_name[sender], by_name[receiver])
            paths[pair] = replace(paths.get(pair, CLEAR), **values)
    pairs = sorted({(min(pair), max(pair)) for pair, how in paths.items() if how != CLEAR})
    return tuple(_desired(first, second, paths, ends) for first, second in pairs)


def _values(link: Link) -> dict[str, Any]:
    values = {
        "delay_s": link.delay and round(seconds(link.delay), 6),
        "jitter_s": link.jitter and round(seconds(link.jitter), 6),
        "loss": link.loss and fraction(link.loss),
        "rate": link.rate and bits_per_second(link.rate),
    }
    return {name: value for name, value in values.items() if value is not None}


def _desired(first: Key, second: Key, paths: links.Paths, ends: list[Key]) -> Desired:
    resource = LinkResource(
        str(first), str(second), paths.get((first, second), CLEAR), paths.get((second, first), CLEAR)
    )
    return Desired(
        key=Key(KIND, f"{links.short_name(first, ends)}:{links.short_name(second, ends)}"),
        name=str(resource),
        fingerprint=fingerprint(resource),
        resource=resource,
        needs=(Need(first), Need(second)),
        in_place=True,
        settings=links.encode(resource),
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    link = links.decode(desired.settings)
    context.apply_links(links.ends_of(link))
    try:
        # On the embedded runtime, a service's traffic may bypass the link. That shows only once the service
        # runs, so the link is checked here, after it is applied.
        context.lab.links.prepare(links.paths_of(link))
    except ToolMissing as error:
        what = f"cannot apply {desired.key}"
        raise ToolMissing(error.code, what, why=error.why, hint=error.hint, changed=True) from error
    return desired.key.name


def remove(observed: Observed, context: ApplyContext) -> None:
    context.apply_links(links.ends_of(links.decode(context.records()[observed.key].settings)))
