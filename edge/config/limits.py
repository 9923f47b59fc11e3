"""The limits that a configuration gives its tenants, in one form for all filters. No I/O."""

import re
from collections.abc import Iterable, Mapping
from functools import cache, reduce
from typing import Final, Literal

import msgspec

from grid.contract.names import entry_name, limited_name

type Value = int | float | Literal["deny"] | tuple[str, ...] | None
"""An amount, a ban on external egress, or the allowed regions or model patterns. None is unlimited."""

REGIONS: Final = "regions"
EGRESS: Final = "external_egress"
MODELS: Final = "models"
QUOTA_UNITS: Final = ("requests", "tokens")


def quota_setting(unit: str, window_s: int) -> str:
    """Return the name of the setting that limits requests or tokens in a window, such as `tokens/60s`."""
    return f"{unit}/{window_s}s"


class Setting(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One kind of limit, such as the monthly budget: a default, and entries for single tenants."""

    default: Value = None
    tenants: dict[str, Value] = {}

    def names(self, tenant: str) -> bool:
        """Return whether *tenant* has an entry."""
        return entry_name(self.tenants, tenant) is not None

    def of(self, tenant: str) -> Value:
        name = entry_name(self.tenants, tenant)
        return self.default if name is None else self.tenants[name]

    def of_person(self, name: str, tenant: str) -> Value:
        """Return the setting *name* for the *tenant* `KEY_TENANT/ADDRESS`, within its key's limit."""
        return strictest(name, self.of(tenant.partition("/")[0]), self.tenants.get(tenant))

    @property
    def limits_anyone(self) -> bool:
        return any(value is not None for value in (self.default, *self.tenants.values()))


class Limits(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Budgets, quotas, regions, egress rules and model grants.

    Attributes:
        settings: By name, such as `usd_per_month`, `regions` or `tokens/60s`.
        quotas: The ID and the window in seconds of each quota filter. The store keeps its counts under these.
    """

    settings: dict[str, Setting] = {}
    quotas: tuple[tuple[str, int], ...] = ()

    def get(self, name: str) -> Setting:
        return self.settings.get(name, Setting())

    def narrow(self, name: str, other: Setting) -> Setting:
        """Return the setting that gives each tenant the stricter of *other* and this one of that *name*."""
        own = self.settings.get(name)
        if own is None:
            return other
        tenants = {
            each: strictest(name, own.of(each), other.of(each)) for each in own.tenants | other.tenants
        }
        return Setting(strictest(name, own.default, other.default), tenants)


NO_LIMITS: Final = Limits()


class Suspension(msgspec.Struct, frozen=True):
    """The tenants to refuse until a stricter limit is loaded. `NAME/` means all users of the key NAME.

    Attributes:
        tenants: Those who are named.
        all_but: If the default has become stricter, those whom it does not cover. Otherwise None.
    """

    tenants: frozenset[str]
    all_but: frozenset[str] | None = None

    def covers(self, tenant: str, key_tenant: str | None) -> bool:
        """Return whether *tenant* is suspended. *key_tenant* is the key's, for a person behind one."""

        def is_among(names: frozenset[str]) -> bool:
            is_named_by_key = key_tenant is not None and f"{key_tenant}/" in names
            return is_named_by_key or entry_name(names, tenant) is not None

        return is_among(self.tenants) or (self.all_but is not None and not is_among(self.all_but))


def read_setting(name: str, default: Value, tenants: Mapping[str, Value]) -> Setting:
    """Build a limit from a filter's options. An email address or `KEY/PERSON` also matches in lower case."""
    entries = dict(tenants)
    for tenant, value in tenants.items():
        key_tenant, slash, person = tenant.partition("/")  # people behind a key are always in lower case
        folded = limited_name(key_tenant + slash + person.lower())
        if folded not in tenants:
            entries[folded] = strictest(name, entries.get(folded), value)
    return Setting(default, entries)


def name_list(names: Iterable[str]) -> tuple[str, ...]:
    """Return regions or patterns as a value that does not depend on their order."""
    return tuple(sorted(set(names)))


def strictest(name: str, *values: Value) -> Value:
    """Return the value of the setting *name* that allows only what all *values* allow."""
    lists = [each for each in values if isinstance(each, tuple)]
    if lists and name == MODELS:
        return reduce(_common_patterns, sorted(lists))
    if lists:
        return name_list(set(lists[0]).intersection(*lists))
    if "deny" in values:
        return "deny"
    return min((each for each in values if isinstance(each, int | float)), default=None)


def _common_patterns(first: tuple[str, ...], second: tuple[str, ...]) -> tuple[str, ...]:
    common: set[str] = set()
    for one in first:
        for other in second:
            common |= _overlap(one, other)
    return name_list(common)


def _covers(pattern: str, other: str) -> bool:
    return re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), other, re.DOTALL) is not None


def _overlap(one: str, other: str) -> frozenset[str]:
    """Return the patterns of the names that match both, such as `gpt-*-mini` for `gpt-*` and `*-mini`."""
    if _covers(one, other):
        return frozenset((other,))
    if _covers(other, one):
        return frozenset((one,))

    @cache
    def common(a: str, b: str) -> frozenset[str]:
        if not a or not b:
            return frozenset() if (a + b).strip("*") else frozenset(("",))
        if a[0] == b[0] == "*":
            return frozenset("*" + rest.lstrip("*") for rest in common(a[1:], b) | common(a, b[1:]))
        if b[0] == "*":
            return common(b, a)
        if a[0] == "*":  # it matches nothing, or takes the other's first character
            return common(a[1:], b) | {b[0] + rest for rest in common(a, b[1:])}
        return frozenset(a[0] + rest for rest in common(a[1:], b[1:])) if a[0] == b[0] else frozenset()

    return common(one, other) if "*" in one and "*" in other else frozenset()
