"""Encode and decode the spend in a site's gossiped state.

The state's sixth field has the site's all-time cents by tenant. Everything else is a map in a trailing field,
which older operators ignore, relay and include when they verify a signature.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import field
from typing import Final

import msgspec
from msgspec import msgpack

from grid.mesh.lanes import Count, Name, Word
from praxis_frozen import Frozen

ALL_TIME: Final = ""
type SpendKey = tuple[str, str]
"""The key of an amount of spend: a period, such as `2026-12-01/monthly` or ALL_TIME, and a tenant."""
type Amounts = Mapping[SpendKey, int]
_ByPeriod = dict[Word, dict[Name, Count]]
_ALL_TIME_FIELD: Final = 5


class Stamp(msgspec.Struct, frozen=True, order=True, array_like=True):
    """Identifies one version of a site's gossiped spend totals, by that site's own clock.

    leader_since: when the leader that counted them started, in Unix seconds.
    counted_at_ms: when they last changed. They include no later spend.
    """

    leader_since: Count
    counted_at_ms: Count

    @property
    def counted_at(self) -> int:
        return self.counted_at_ms // 1000


class Receipt(Frozen):
    """The last spend totals that a peer received from one leader of a site, with their version.

    The peer sends them back to the site's next leader, which may have lost its ledger.
    """

    stamp: Stamp
    cents: Amounts


class SpendGossip(Frozen):
    """The tenant spend that one site gossips to the others, in cents.

    Attributes:
        cents: The spend through this site's gateways, by period and tenant.
        held: This site's copy of other sites' spend, for peers that may have lost or missed it.
        is_recovering: True if the site has a new ledger, and withholds `cents` until a peer sends its earlier
            spend back in `held`.
        extended: False if the sending operator knows only all-time `cents`, or tracks no spend.
        stamp: The version of `cents`. None if the sender gives none.
        receipts: For each other site, the last totals that its earlier leaders gossiped.
        taken: The stamps of the receipts that peers offered to this site, and that `cents` includes.
    """

    cents: Amounts = field(default_factory=dict)
    held: Mapping[str, Amounts] = field(default_factory=dict)
    is_recovering: bool = False
    extended: bool = False
    stamp: Stamp | None = None
    receipts: Mapping[str, tuple[Receipt, ...]] = field(default_factory=dict)
    taken: frozenset[Stamp] = frozenset()


NO_SPEND: Final = SpendGossip()


class _Extension(msgspec.Struct, omit_defaults=True):
    periods: _ByPeriod
    held: dict[Name, _ByPeriod] = {}
    asks: bool = False
    stamp: Stamp | None = None
    receipts: dict[Name, list[tuple[Stamp, _ByPeriod]]] = {}
    taken: list[Stamp] = []


_fields = msgpack.Decoder(list[msgspec.Raw])
_all_time = msgpack.Decoder(dict[Name, Count])
_extension = msgpack.Decoder(_Extension)


def with_spend(state: bytes, spend: SpendGossip) -> bytes:
    """Return the encoded gossip state *state* with the tenants' *spend* added. It must not be signed yet."""
    fields: list[object] = list(_fields.decode(state))
    periods = by_period(spend.cents)
    fields[_ALL_TIME_FIELD] = periods.pop(ALL_TIME, {})
    if spend.extended:
        held = {site: by_period(amounts) for site, amounts in sorted(spend.held.items())}
        receipts = {}
        for site, offered in sorted(spend.receipts.items()):
            receipts[site] = [(each.stamp, by_period(each.cents)) for each in offered]
        fields.append(
            _Extension(periods, held, spend.is_recovering, spend.stamp, receipts, sorted(spend.taken))
        )
    return msgpack.encode(fields)


def read_spend(state: bytes) -> SpendGossip | None:
    """Decode the tenant spend in a site's gossiped state, signed or not, or return None if it is invalid."""
    try:
        fields = _fields.decode(state)
        all_time = {ALL_TIME: _all_time.decode(fields[_ALL_TIME_FIELD])}
    except msgspec.DecodeError, UnicodeDecodeError, IndexError, RecursionError:
        return None
    for raw in fields[_ALL_TIME_FIELD + 1 :]:
        with suppress(msgspec.DecodeError, UnicodeDecodeError, RecursionError):
            return _extended(_extension.decode(raw), all_time)
    return SpendGossip(by_key(all_time))


def _extended(extension: _Extension, all_time: _ByPeriod) -> SpendGossip:
    receipts = {}
    for site, offered in extension.receipts.items():
        receipts[site] = tuple(Receipt(stamp, by_key(cents)) for stamp, cents in offered)
    return SpendGossip(
        cents=by_key(extension.periods | all_time),
        held={site: by_key(amounts) for site, amounts in extension.held.items()},
        is_recovering=extension.asks,
        extended=True,
        stamp=extension.stamp,
        receipts=receipts,
        taken=frozenset(extension.taken),
    )


def by_period(amounts: Amounts) -> dict[str, dict[str, int]]:
    nested: dict[str, dict[str, int]] = {}
    for (period, tenant), amount in sorted(amounts.items()):
        nested.setdefault(period, {})[tenant] = amount
    return nested


def by_key(nested: Mapping[str, Mapping[str, int]]) -> dict[SpendKey, int]:
    return {(period, tenant): n for period, amounts in nested.items() for tenant, n in amounts.items()}
