"""A GridNetwork's policies for admission, scoring and budgets."""

from collections.abc import Mapping
from typing import Annotated, Literal

from pydantic import Field

from grid.crd.base import Duration, Ratio, ResourceModel

Weight = Annotated[float, Field(ge=0, le=1000)]
BudgetPeriod = Literal["daily", "weekly", "monthly"]
Threshold = Annotated[int, Field(ge=1, le=100)]


class PressurePolicy(ResourceModel):
    """Load thresholds and delays for closing a provider to new sessions and reopening it."""

    enter_threshold: Ratio = Field(
        default=0.85, description="The load, 0 to 1, from which a sample is overloaded."
    )
    exit_threshold: Ratio = Field(
        default=0.70, description="The load, 0 to 1, up to which a sample counts as recovered."
    )
    failure_threshold: Threshold = Field(
        default=2, description="Overloaded samples in a row that close a provider."
    )
    success_threshold: Threshold = Field(
        default=3, description="Recovered samples in a row that reopen a provider."
    )
    minimum_state_duration: Duration = Field(
        default="10s", description="The least time between changes caused by load."
    )
    recovery_hold_down: Duration = Field(
        default="30s", description="How long samples must stay good before reopening."
    )

    @classmethod
    def rules(cls) -> Mapping[str, str]:
        return {"self.exitThreshold < self.enterThreshold": "exitThreshold must be less than enterThreshold"}


class AdmissionPolicy(ResourceModel):
    """Settings for when an overloaded provider stops taking new sessions, and when it takes them again."""

    mode: Literal["instantaneous", "stabilized"] = Field(
        default="stabilized",
        description="`instantaneous` acts on each sample by enterThreshold alone; `stabilized` uses all of "
        "pressure.",
    )
    missing_metrics: Literal["existingOnly", "excluded"] = Field(
        default="existingOnly",
        description="Whether a provider whose metrics show no load signal keeps its sessions or gets "
        "nothing.",
    )
    last_resort: Literal["overloaded", "healthy"] = Field(
        default="overloaded",
        description="Which closed providers serve a model that has no open one. `healthy` adds those that "
        "pass their health check but have missing or late metrics, or are in the hold-down.",
    )
    pressure: PressurePolicy = Field(default_factory=PressurePolicy)


class ScoringWeights(ResourceModel):
    """The weight of each signal in a provider's score. Requires strategy `combined`."""

    locality: Weight = Field(default=3.0, description="The weight of nearness to the gateway.")
    queue_depth: Weight = Field(default=3.0, description="The weight of a short queue.")
    kv_cache: Weight = Field(default=2.0, description="The weight of free KV cache.")
    prefix_cache: Weight = Field(default=2.0, description="The weight of the prefix cache hit ratio.")
    latency: Weight = Field(default=2.0, description="The weight of a low P99 latency; 5 s scores zero.")
    cost: Weight = Field(default=1.0, description="The weight of a low input price.")


class ScoringPolicy(ResourceModel):
    """How providers are scored for ranking."""

    strategy: Literal["combined", "noMetrics", "queueDepth", "kvCachePressure"] = Field(
        default="combined",
        description="Score by all signals, by none, by the queue alone or by the KV cache alone.",
    )
    weights: ScoringWeights | None = None
    dead_band: Annotated[float, Field(ge=0, le=1000)] = Field(
        default=0.25, description="Two candidates swap ranks only if their scores differ by more than this."
    )

    @classmethod
    def rules(cls) -> Mapping[str, str]:
        return {
            "!has(self.weights) || self.strategy == 'combined'": "weights requires strategy combined",
        }


class TenantBudget(ResourceModel):
    """A tenant's spending cap in USD, over all sites."""

    tenant_id: str = Field(description="The tenant, as the gateways name it.")
    cap_usd: Annotated[float, Field(ge=0)] = Field(
        description="The cap in USD for each period, over all sites."
    )
    period: BudgetPeriod | None = Field(
        default=None,
        description="Spend starts from zero at 00:00 UTC each day, each Monday or on the first of each "
        "month; never if unset.",
    )


class BudgetPolicy(ResourceModel):
    """The tenants' spending caps, and whether spend is tracked and the caps are enforced."""

    mode: Literal["informational", "report", "enforce"] | None = Field(
        default=None,
        description="`report` collects spend from the gateways' statusEndpoint and shares it with other "
        "sites. `enforce` also makes gateways refuse a tenant at its cap. Unset or "
        "`informational` only lists the caps.",
    )
    tenants: tuple[TenantBudget, ...] = Field(default=(), description="The tenants' spending caps.")

    @property
    def tracks_spend(self) -> bool:
        return self.mode in ("report", "enforce")
