"""The spend ledger in a GridNetwork's status."""

from collections.abc import Mapping
from typing import Annotated

from pydantic import Field

from grid.crd.base import ResourceModel

Total = Annotated[int, Field(ge=0)]


class SiteSpend(ResourceModel):
    """What tenants have spent through one site's gateways, in millionths of a dollar."""

    site: str = Field(description="The site's name.")
    micro_usd: Mapping[str, Total] = Field(description="Spend by tenant, in millionths of a dollar.")
    periods: Mapping[str, Mapping[str, Total]] | None = Field(
        default=None, description="The part of that spend in recent periods, by period and tenant."
    )
    period_starts: Mapping[str, Mapping[str, Total]] | None = Field(
        default=None, description="Ignored, and removed at the next update."
    )


class SpendSource(ResourceModel):
    """The spend by tenant that one gateway process last reported to the operator."""

    source: str = Field(description="The ID of the gateway process.")
    started_at: Total = Field(description="When the process first spent, or else started, in Unix seconds.")
    micro_usd: Mapping[str, Total] = Field(description="Spend by tenant, in millionths of a dollar.")
    read_on: Total | None = Field(
        default=None, description="The start of the UTC day on which it was read, in Unix seconds."
    )
    tenants_hash: str | None = Field(
        default=None, description="Identifies the tenants that had periods then."
    )


class RecentSpend(ResourceModel):
    """An amount that tenants recently spent through this site, and the earliest time it can date from."""

    since: Total = Field(description="None of it was spent before this Unix time.")
    micro_usd: Mapping[str, Mapping[str, Total]] = Field(
        description="Millionths of a dollar by period and tenant. The empty period is all time."
    )


class SpendReceipt(ResourceModel):
    """A copy of the last spend totals that another site gossiped under one of its operator leaders.

    The copy is sent back to that site after its leader changes, in case it has lost its ledger.
    """

    site: str = Field(description="The site's name.")
    leader_since: Total = Field(description="When that leader started, in Unix seconds.")
    counted_at_ms: Total = Field(description="When its totals last changed, in Unix milliseconds.")
    cents: Mapping[str, Mapping[str, Total]] = Field(
        description="Cents by period and tenant. The empty period is all time."
    )


class SpendRecovery(ResourceModel):
    """Stored records with which sites restore their spend totals after a ledger is lost or rolled back.

    They hold the times of this site's recent spend, and copies of other sites' totals to send back to them.
    """

    recent: tuple[RecentSpend, ...] = Field(default=(), description="This site's latest spend, by time.")
    read_since: Mapping[str, Total] = Field(
        default_factory=dict,
        description="By gateway process, when the last leader that read it started, in Unix seconds.",
    )
    tenants_hash: str = Field(default="", description="Identifies the tenants that those reads counted.")
    receipts: tuple[SpendReceipt, ...] = Field(
        default=(), description="The totals that other sites get back after a change of leader."
    )
    asks: bool = Field(
        default=False, description="Whether the ledger is new, and awaits an answer from a peer."
    )


class SpendLedger(ResourceModel):
    """The tenants' spend totals, which the operator stores so that the next leader can continue counting."""

    sites: tuple[SiteSpend, ...] = Field(default=(), description="The spend through each site's gateways.")
    sources: tuple[SpendSource, ...] = Field(
        default=(), description="The reports that this site's totals include."
    )
    forgotten_before: Total = Field(
        default=0,
        description="Sources that started before this Unix time may have been dropped from the list.",
    )
    recovery: SpendRecovery | None = None
