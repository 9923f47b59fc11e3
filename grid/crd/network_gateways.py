"""A GridNetwork's gateways, and the configuration that the operator renders for them."""

from typing import Annotated, Literal

from pydantic import Field

from grid.crd.base import Duration, Name, ResourceModel


class EndpointTransport(ResourceModel):
    """Whether a gateway reaches an upstream cluster over mutual TLS or in plaintext.

    A cluster without this setting is left out of the generated configuration.
    """

    mode: Literal["mutual_tls", "plaintext"] = Field(
        description="`mutual_tls` for a provider gateway, `plaintext` for a backend."
    )
    sni: str | None = Field(
        default=None,
        description="The server name to verify; required with `mutual_tls`, and only then allowed.",
    )


class ClusterEndpoint(ResourceModel):
    """The address of one of a gateway's upstream clusters."""

    cluster: str = Field(description="The cluster's name in the overlay.")
    address: str = Field(description="The `host:port` to connect to.")
    transport: EndpointTransport | None = None


class ConsumerConfig(ResourceModel):
    """Settings for a generated ConfigMap that lists the gateway's upstream clusters at the Active sites.

    For a gateway with the `workload` profile, the ConfigMap also has a complete praxis.yaml.
    """

    enabled: bool = Field(default=False, description="Whether to render the ConfigMap.")
    config_map_name: str = Field(
        default="praxis-consumer-config", description="The ConfigMap to write, in the gateway's namespace."
    )
    cluster_endpoints: tuple[ClusterEndpoint, ...] = Field(
        default=(), description="Clusters to add, or to reach at another address."
    )
    credential_mount_base: str = Field(
        default="/run/secrets/grid-credentials",
        description="The directory of backend credentials in praxis.yaml.",
    )
    listener_port: Annotated[int, Field(ge=0, le=65535)] = Field(
        default=8080, description="The port on which praxis.yaml accepts requests."
    )
    tls_cert_mount_path: str = Field(
        default="/etc/praxis/tls", description="The directory of the mutual TLS files in praxis.yaml."
    )
    spread: Literal["round_robin", "least_request"] | None = Field(
        default=None,
        description="How praxis.yaml shares requests; `round_robin` if unset.",
    )


class GatewayRef(ResourceModel):
    """A gateway that receives a routing overlay: the providers, ranked for the site local_site_name."""

    name: str = Field(description="The gateway's name in its overlay and in that ConfigMap's name.")
    namespace: str = Field(description="The namespace of its overlay ConfigMap.")
    local_site_name: str | None = Field(
        default=None,
        description="The GridSite that gives its locality and sovereignty zone; the network's name if "
        "unset. It gets no candidates while a site named here is missing.",
    )
    external_egress: Literal["Allow", "Deny"] | None = Field(
        default=None, description="`Deny` keeps providers outside the grid out of its overlay."
    )
    profile: Literal["external", "workload"] = Field(
        default="external",
        description="`external` sends no new sessions to providers of unknown load or health; `workload` "
        "does.",
    )
    status_endpoint: Annotated[str, Field(max_length=2048, pattern="^https://.+")] | None = Field(
        default=None,
        description="The https URL of the gateway's /status, which reports its revision and spend.",
    )
    max_age: Duration = Field(
        default="5m", description="How long an overlay stays valid unless renewed; at least 10s."
    )
    consumer_config: ConsumerConfig | None = None


class ProviderGatewayRef(ResourceModel):
    """This site's provider gateway, which gets a route for each model of each local InferenceProvider."""

    name: Name = Field(description="The gateway's name.")
    namespace: Name = Field(description="The namespace of its routes ConfigMap.")
    config_map_name: Name | None = Field(
        default=None, description="The ConfigMap to write; `grid-routes-<network>` if unset."
    )
