"""A GridNetwork's status."""

from typing import Literal

from pydantic import Field

from grid.crd.base import Condition, Count, ResourceModel
from grid.crd.gateway_report import GatewayReport
from grid.crd.spend import SpendLedger


class OverlayStatus(ResourceModel):
    """Rollout status of one gateway's overlay."""

    gateway_name: str = Field(description="The gateway's name in gatewayRefs.")
    namespace: str = Field(description="The namespace of the overlay ConfigMap.")
    config_map_name: str = Field(description="The name of the overlay ConfigMap.")
    schema_version: str = Field(description="The version of the overlay format.")
    rendered_revision: str = Field(description="The latest revision that the operator rendered.")
    distributed_revision: str = Field(description="The latest revision seen in the ConfigMap.")
    accepted_revision: str = Field(
        default="", description="The revision that the gateway reports as accepted."
    )
    serving_revision: str = Field(default="", description="The revision that the gateway reports as serving.")
    content_digest: str = Field(description="The digest of the rendered overlay.")
    candidate_count: Count = Field(default=0, description="The candidates in the overlay.")
    dropped_candidates: Count = Field(
        default=0, description="The candidates left out because the overlay is full."
    )
    rendered_at: str = Field(default="", description="When the overlay was generated, in RFC 3339.")
    config_map_resource_version: str = Field(default="", description="The ConfigMap's resourceVersion.")
    phase: Literal[
        "Pending", "Desired", "Rendered", "Distributed", "Accepted", "Serving", "Error", "Retained"
    ] = Field(
        default="Pending",
        description="The last confirmed step of Desired, Rendered, Distributed, Accepted and Serving. "
        "Pending, Error and Retained are kept for older clients.",
    )
    reason: str = Field(default="", description="The overlay's problem in CamelCase, or empty.")
    message: str = Field(default="", description="Details of the problem.")
    observed_generation: int = Field(default=0, description="The metadata.generation that it reflects.")
    report: GatewayReport | None = None


class ConsumerConfigStatus(ResourceModel):
    """Status of one gateway's generated configuration."""

    gateway_name: str = Field(description="The gateway's name.")
    namespace: str = Field(description="The namespace of the generated ConfigMap.")
    config_map_name: str = Field(default="", description="The name of the generated ConfigMap.")
    phase: Literal["Rendered", "Error", "Disabled"] = Field(
        description="Whether the configuration was rendered."
    )
    reason: str = Field(default="", description="The cause of the phase, in CamelCase.")
    message: str = Field(default="", description="Details of any problem.")
    observed_generation: int = Field(default=0, description="The metadata.generation that it reflects.")


class BudgetStatus(ResourceModel):
    """One tenant's spending cap, and a lower bound of its spend at all sites.

    The spend is zero unless budgetPolicy.mode is `report` or `enforce`.
    """

    tenant_id: str = Field(description="The tenant, as the gateways name it.")
    cap_usd: float = Field(description="The tenant's cap in USD.")
    spend_usd: float = Field(description="A lower bound of its spend at all sites in this period, in USD.")
    spend_ratio: float = Field(description="Spend divided by the cap; 1 means that the cap is reached.")
    resets_at: str | None = Field(default=None, description="When its period ends, in RFC 3339.")


class NetworkStatus(ResourceModel):
    """Observed state of a GridNetwork."""

    grid_id: str = Field(default="", description="The grid ID in effect.")
    phase: Literal["Pending", "Initializing", "Active", "Degraded"] = Field(
        default="Pending",
        description="Pending without provider sites, Initializing until one is Active, Degraded while one "
        "is Unreachable.",
    )
    connected_sites: Count = Field(default=0, description="The number of Active provider sites.")
    distributed_provider_count: Count = Field(
        default=0, description="The number of providers at other sites."
    )
    overlay_status: tuple[OverlayStatus, ...] = Field(
        default=(), description="The rollout of each gateway's overlay."
    )
    consumer_config_status: tuple[ConsumerConfigStatus, ...] = Field(
        default=(), description="The state of each gateway's generated configuration."
    )
    budget_status: tuple[BudgetStatus, ...] = Field(
        default=(), description="Each tenant's cap and spend; spend is zero unless it is tracked."
    )
    spend_ledger: SpendLedger | None = None
    conditions: tuple[Condition, ...] = Field(
        default=(), description="Ready, and the checks of gateways, candidates, the spec and the mesh."
    )
    observed_generation: int = Field(default=0, description="The metadata.generation that it reflects.")
