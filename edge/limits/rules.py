"""Decide which of its peers' limits a gateway applies, and where their files differ. No I/O."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from edge.config.limits import (
    EGRESS,
    MODELS,
    NO_LIMITS,
    QUOTA_UNITS,
    REGIONS,
    Limits,
    Setting,
    Suspension,
    Value,
    quota_setting,
    strictest,
)


def inherit(own: Limits, peers: Sequence[Limits]) -> Limits:
    """Return the limits that a gateway applies on top of its *own*. They never loosen one."""
    settings = {}
    for name in sorted({name for peer in peers for name in peer.settings}):
        setting = _inherit(name, own.get(name), [peer.get(name) for peer in peers])
        if setting.limits_anyone:
            settings[name] = setting
    quotas = {quota for peer in peers for quota in peer.quotas}
    return _with_quotas(settings, quotas)


def _inherit(name: str, own: Setting, peers: list[Setting]) -> Setting:
    if own.default is not None:  # it replaces the peers' defaults, but not their entries
        peers = [Setting(None, peer.tenants) for peer in peers]
    tenants: dict[str, Value] = dict.fromkeys(own.tenants)
    for tenant in sorted({tenant for peer in peers for tenant in peer.tenants}):
        tenants[tenant] = None if own.names(tenant) else strictest(name, *(peer.of(tenant) for peer in peers))
    return Setting(strictest(name, *(peer.default for peer in peers)), tenants)


def combine(parts: Sequence[Limits]) -> Limits:
    """Return the strictest of the limits of several filters or listeners."""
    whole = NO_LIMITS
    for part in parts:
        narrowed = {name: whole.narrow(name, setting) for name, setting in part.settings.items()}
        whole = _with_quotas(whole.settings | narrowed, {*whole.quotas, *part.quotas})
    return whole


def for_listener(inherited: Limits, listener: Limits, own: Limits) -> Limits:
    """Return the *inherited* limits for one listener of a file that states *own* at all of them together.

    A listener that the file leaves unlimited beside a limited one, such as an internal one, stays so.
    """
    if own.settings and not listener.settings:
        return NO_LIMITS
    spared = own.settings.keys() - listener.settings.keys()
    settings = {name: setting for name, setting in inherited.settings.items() if name not in spared}
    return _with_quotas(settings, inherited.quotas)


def suspensions(own: Limits, before: Limits, after: Limits) -> list[Suspension]:
    """Return whom the inherited limits *after* restrict more than *own* and those from *before*."""
    in_force = combine([own, before])
    found = []
    for name, new in after.settings.items():
        suspension = _suspension(name, in_force.get(name), before.get(name), new)
        if suspension.tenants or suspension.all_but is not None:
            found.append(suspension)
    return found


def _suspension(name: str, in_force: Setting, before: Setting, after: Setting) -> Suspension:
    covers_people = name in (REGIONS, EGRESS, MODELS)

    def limit_of(setting: Setting, tenant: str) -> Value:
        return setting.of_person(name, tenant) if covers_people and "/" in tenant else setting.of(tenant)

    def with_people(tenants: list[str]) -> frozenset[str]:
        people = [f"{tenant}/" for tenant in tenants] if covers_people else []
        return frozenset(tenants + people)

    def is_stricter(allowed: Value, old: Value, new: Value) -> bool:
        return new != old and strictest(name, allowed, new) != allowed

    narrowed = []
    for tenant in before.tenants | after.tenants:  # losing an entry can narrow a tenant too
        if is_stricter(limit_of(in_force, tenant), limit_of(before, tenant), limit_of(after, tenant)):
            narrowed.append(tenant)
    if is_stricter(in_force.default, before.default, after.default):
        return Suspension(with_people(narrowed), all_but=with_people(list(after.tenants)))
    return Suspension(with_people(narrowed))


def without_defaults(own: Limits, own_defaults: Collection[str]) -> Limits:
    """Return the limits that a gateway publishes: its *own*, without the defaults in `store.own_defaults`."""
    settings = {}
    for name, setting in own.settings.items():
        is_quota = name.startswith(QUOTA_UNITS)
        is_kept_here = ("quotas" if is_quota else name) in own_defaults
        settings[name] = Setting(None, setting.tenants) if is_kept_here else setting
    return _with_quotas(settings, own.quotas)


def _with_quotas(settings: Mapping[str, Setting], quotas: Collection[tuple[str, int]]) -> Limits:
    """Return the *settings* that state something, with those of the *quotas* that count for them."""
    stated = {name: setting for name, setting in settings.items() if setting != Setting()}
    counting = []
    for filter_id, window_s in sorted(quotas):
        if any(quota_setting(unit, window_s) in stated for unit in QUOTA_UNITS):
            counting.append((filter_id, window_s))
    return Limits(stated, tuple(counting))


def differences(files: Mapping[str, Limits]) -> Iterator[str]:
    """Yield a message for each default and each tenant's entry that differs among *files*, by gateway."""
    for name in sorted({name for limits in files.values() for name in limits.settings}):
        settings = {gateway: limits.get(name) for gateway, limits in sorted(files.items())}
        defaults = {gateway: each.default for gateway, each in settings.items() if each.default is not None}
        yield from _difference(f"the default of {name}", defaults)
        for tenant in sorted({tenant for each in settings.values() for tenant in each.tenants}):
            entries = {gateway: each.of(tenant) for gateway, each in settings.items() if each.names(tenant)}
            yield from _difference(f"{name} of {tenant}", entries)


def _difference(subject: str, by_gateway: Mapping[str, Value]) -> Iterator[str]:
    if len(set(by_gateway.values())) > 1:
        values = ", ".join(f"{describe(value)} at {gateway}" for gateway, value in by_gateway.items())
        yield f"{subject} differs between files: {values}"


def describe(value: Value) -> str:
    if isinstance(value, tuple):
        return f"[{', '.join(value)}]"
    if isinstance(value, int | float):
        return f"{value:.14g}"
    return value or "unlimited"
