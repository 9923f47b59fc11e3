"""Work out what one configuration publishes and inherits, and what its operator should know. No I/O."""

from collections.abc import Collection, Mapping
from dataclasses import field

from edge.config.limits import NO_LIMITS, Limits, Setting
from edge.limits import rules
from edge.limits.documents import Known, abandoned, peers_of
from praxis_frozen import Frozen


class Standing(Frozen):
    """A gateway's limits in relation to those of the gateways with which it shares keys.

    Attributes:
        own: The limits that its file states.
        published: Those of them that go into its document.
        inherited: The limits that it applies on top of its own.
        listeners: The part of `inherited` that each listener applies.
        differences: A message for each value on which files differ.
        abandoned: A message for each document that applies although no running gateway states its limits.
        known: The documents from which all this follows.
    """

    own: Limits = NO_LIMITS
    published: Limits = NO_LIMITS
    inherited: Limits = NO_LIMITS
    listeners: Mapping[str, Limits] = field(default_factory=dict)
    differences: tuple[str, ...] = ()
    abandoned: tuple[str, ...] = ()
    known: Known = field(default_factory=Known)

    def describe(self) -> list[str]:
        """Return a line for each inherited setting."""
        return [f"inherits {name}: {_summary(each)}" for name, each in self.inherited.settings.items()]


def find_standing(
    stated: Mapping[str, Limits], own_defaults: Collection[str], known: Known, first_id: str
) -> Standing:
    """Return the standing of the gateway *first_id*, whose listeners have the *stated* limits."""
    own = rules.combine(list(stated.values()))
    published = rules.without_defaults(own, own_defaults)
    peers = peers_of(known, first_id)
    inherited = rules.inherit(own, [each.limits for each in peers])
    running = {each.label: each.limits for each in peers if each.gateway not in known.silent}
    left_behind = [
        f"the limits of {each.source} still apply, but that gateway has been silent for three minutes or "
        f"more: start it, or run `praxis-edge forget {each.gateway}`"
        for each in abandoned(peers, known.silent, published)
    ]
    return Standing(
        own,
        published,
        inherited,
        {name: rules.for_listener(inherited, limits, own) for name, limits in stated.items()},
        tuple(rules.differences(running | {"this gateway": published})),
        tuple(left_behind),
        known,
    )


def _summary(setting: Setting) -> str:
    parts = [] if setting.default is None else [f"{rules.describe(setting.default)} by default"]
    count = sum(value is not None for value in setting.tenants.values())
    if count:
        parts.append("1 tenant's entry" if count == 1 else f"{count} tenants' entries")
    return ", and ".join(parts)
