"""The top-level schema of forge.yaml, as frozen pydantic models.

Services, images, steps and certificates have their own modules. Checks across fields are in
forge/spec/rules.
"""

import re
from collections.abc import Mapping
from operator import not_
from typing import Annotated, Any, Literal, Self

from pydantic import AfterValidator, Field, WithJsonSchema, model_validator

from forge.spec.certificates import Certificates, GeneratedSecret, Input
from forge.spec.fields import (
    DEFAULT_ZONE,
    AddressRange,
    Flag,
    HttpsUrl,
    ImageName,
    Integer,
    Label,
    MountSource,
    NonBlank,
    OptionalLabel,
    RelativePath,
    Sha256,
    SpecModel,
    Subnet,
    Text,
    Zone,
    field_error,
    missing_field_error,
)
from forge.spec.forwards import Forward
from forge.spec.images import Image
from forge.spec.kubeconfigs import KubeconfigFile
from forge.spec.lifetime import Lifetime
from forge.spec.links import Links
from forge.spec.registry import Registry
from forge.spec.services import NamedVolume, PortMapping, Service
from forge.spec.stacks import DeferredStack
from forge.threads import IMPORT_LOCK

API_VERSION = "forge.praxis.dev/v1alpha1"
KIND_NETWORK = "kind"
"""The container network that kind makes, and shares among all of a user's clusters."""

_OR_PATH = WithJsonSchema({"anyOf": [{"type": "object"}, {"type": "string"}]})
"""The JSON Schema of a field that is written as a mapping or as the path of a file.

The loader replaces a path by the content of its file before validation.
"""


def _check_pattern(pattern: str) -> str:
    # git would never match `./tests`, and pathspec has no classes such as [[:alpha:]].
    is_valid = pattern.strip() not in ("", "!") and not pattern.startswith("./") and "[[" not in pattern
    if is_valid and ("[" in pattern or "\\" in pattern):
        with IMPORT_LOCK:
            from pathspec import GitIgnoreSpec

        try:
            GitIgnoreSpec.from_lines([pattern])
        except ValueError, re.PatternError:
            is_valid = False
    if not is_valid:
        raise field_error("FG0104", "invalid pattern", 'write it as in .gitignore, such as /tests or "*.md"')
    return pattern


IgnorePattern = Annotated[Text, AfterValidator(_check_pattern)]


class Metadata(SpecModel):
    """The `metadata` of forge.yaml, which holds the lab's name."""

    name: Label = Field(description="Name of the environment, used as the prefix of resource names.")


class Runtime(SpecModel):
    """Runtime selection and cluster naming."""

    provider: Literal["auto", "docker", "podman", "embedded"] = Field(
        default="auto", description="auto uses docker if it can run the lab, otherwise embedded."
    )
    cluster_prefix: OptionalLabel = Field(
        default="forge",
        description='Prefix of KIND cluster names. With "", the cluster `hub` is `kind-hub` to kubectl.',
    )

    def kind_name(self, cluster: str) -> str:
        """Return the name under which kind knows one of the lab's clusters."""
        return f"{self.cluster_prefix}-{cluster}" if self.cluster_prefix else cluster


class PinnedManifest(SpecModel):
    """A Kubernetes manifest at a URL or a path. A URL needs a checksum."""

    url: HttpsUrl | None = Field(default=None, description="HTTPS URL.")
    path: RelativePath | None = Field(default=None, description="Path relative to this file.")
    sha256: Sha256 | None = Field(default=None, description="SHA-256 of its bytes; required with url.")

    @model_validator(mode="after")
    def _one(self) -> Self:
        if (self.url is None) == (self.path is None):
            raise missing_field_error("FG0105", "needs either url or path")
        if self.url is not None and self.sha256 is None:
            raise field_error("FG0105", "sha256 is required with url")
        return self


class LoadBalancer(SpecModel):
    """How Services of type LoadBalancer get their addresses."""

    type: Literal["metallb", "none"] = Field(default="metallb", description="metallb, or none.")
    manifest: PinnedManifest | None = Field(default=None, description="MetalLB manifest to install.")
    pool_size: Annotated[Integer, Field(ge=1, le=1024)] = Field(
        default=20, description="Addresses for each cluster, 1 to 1024."
    )


class Network(SpecModel):
    """The lab's own network."""

    name: Literal["kind"] | None = Field(
        default=None,
        exclude_if=not_,
        description="kind: put the nodes on kind's own network instead, for a suite that expects it. "
        "The lab then has no load balancers, links, flat networks or registry.",
    )
    cross_cluster: Flag = Field(default=False, description="Whether clusters share the lab network.")
    dns_zone: Zone | None = Field(
        default=None, description=f"DNS zone for templates and flat networks. Defaults to {DEFAULT_ZONE}."
    )
    subnet: Subnet | None = Field(default=None, description="IPv4 subnet. Defaults to a free one.")
    load_balancer: LoadBalancer | None = Field(default=None, description="Load balancer of the clusters.")
    links: Links = Field(
        default=(),
        description="Delay, loss and rate between clusters and services. A later entry overrides fields.",
    )
    link_image: ImageName | None = Field(
        default=None,
        description="Image with sh, ip and tc, for traffic between two services. Forge finds or makes one.",
    )


class Nodes(SpecModel):
    """How many nodes a cluster has."""

    control_planes: Annotated[Integer, Field(ge=1, le=99)] = Field(
        default=1, description="Number of control-plane nodes, at least 1."
    )
    workers: Annotated[Integer, Field(ge=0, le=999)] = Field(default=0, description="Workers.")


class Cluster(SpecModel):
    """One Kubernetes cluster."""

    name: Label = Field(description="Name, unique in the file.")
    nodes: Nodes = Field(default_factory=Nodes, description="Node counts.")
    stacks: tuple[Text, ...] = Field(default=(), description="Stacks that are applied to it, in order.")
    properties: Mapping[Text, Any] = Field(
        default_factory=dict, repr=False, description="Values for templates: {{ cluster.properties.KEY }}."
    )
    driver: Literal["kind", "embedded", "existing"] | None = Field(
        default=None,
        description=(
            "How the cluster is provisioned. Defaults to the runtime's driver; existing uses `context`."
        ),
    )
    context: NonBlank | None = Field(
        default=None,
        description="Name of the cluster's kubeconfig context, in place of kind-PREFIX-NAME. "
        "For driver existing: the context of your kubeconfig to use.",
    )
    kubeconfig: RelativePath | None = Field(
        default=None,
        description="For driver existing: a file to use instead of your kubeconfig. A step may write it.",
    )
    node_image: ImageName | None = Field(default=None, description="Node image; for driver kind.")
    kind_config: Annotated[Mapping[Text, Any], _OR_PATH] | None = Field(
        default=None, description="Additional KIND configuration, or the path of its file; for driver kind."
    )
    ports: tuple[PortMapping, ...] = Field(
        default=(), description="Ports of the first control-plane node to publish; for driver kind."
    )
    pool: AddressRange | None = Field(
        default=None,
        description=(
            "Load-balancer addresses as FIRST-LAST or a CIDR, in the upper half of network.subnet; "
            "for driver kind. Defaults to poolSize free ones."
        ),
    )
    allow_unchecked_rules: Flag = Field(
        default=False,
        exclude_if=not_,
        description="For an embedded cluster on a platform without a CEL engine: accept custom resources "
        "although the rules of their CRD cannot be checked.",
    )
    flat_network: Label | None = Field(
        default=None,
        description=(
            "Clusters with the same value reach each other's pods and Services, by address and by name; "
            "for driver kind. Setting it on a running cluster replaces the cluster, unless it has its ranges."
        ),
    )

    @property
    def chosen_context(self) -> str | None:
        """The name that forge.yaml gives to the context of a cluster that Forge creates."""
        return None if self.driver == "existing" else self.context


class EnvironmentSpec(SpecModel):
    """The environment's resources and settings."""

    runtime: Runtime = Field(default_factory=Runtime, description="Runtime settings.")
    wait: Flag = Field(
        default=False, description="Whether `up` fails unless everything becomes ready, as with --wait."
    )
    network: Network | None = Field(default=None, description="The lab's own network.")
    clusters: tuple[Cluster, ...] = Field(default=(), description="Kubernetes clusters.")
    kubeconfigs: tuple[KubeconfigFile, ...] = Field(
        default=(), exclude_if=not_, description="Kubeconfig files at the paths that a test suite expects."
    )
    services: tuple[Service, ...] = Field(default=(), description="Services outside the clusters.")
    forwards: tuple[Forward, ...] = Field(default=(), description="Local ports that lead to Services.")
    volumes: tuple[NamedVolume, ...] = Field(default=(), description="Named volumes for services.")
    shared_folders: tuple[MountSource, ...] = Field(
        default=(),
        exclude_if=not_,
        description="Sources of mounts that services may write while the included Compose project does too.",
    )
    ignore_edits: tuple[IgnorePattern, ...] = Field(
        default=(),
        exclude_if=not_,
        description="Files that no service reads, as gitignore patterns relative to this file. "
        "An edit there stops no test, and restarts nothing.",
    )
    migrations: tuple[RelativePath, ...] = Field(
        default=(),
        exclude_if=not_,
        description="Folders whose files run only once on a database, so that an edit needs a reset. "
        "Defaults to the numbered files that end in .sql or lie below migrat* or alembic.",
    )
    images: tuple[Image, ...] = Field(default=(), description="Image builds, loads and embedded commands.")
    registry: Registry | None = Field(default=None, description="A local registry and pull-through caches.")
    certificates: Certificates | None = Field(default=None, description="Certificates to issue.")
    secrets: tuple[GeneratedSecret, ...] = Field(default=(), description="Secrets to generate.")
    inputs: tuple[Input, ...] = Field(default=(), description="Variables ${env:NAME} may use.")
    stacks: Mapping[Label, DeferredStack] = Field(default_factory=dict, description="Stacks by name.")
    root: Text = Field(
        default=".",
        pattern=r"^(\./?|(\.\./)*\.\./?)$",
        description="Directory that all paths must stay inside: this file's (.) or a parent (.., ../..).",
    )

    @property
    def uses_kind_network(self) -> bool:
        """Whether KIND nodes join kind's own network, so that the lab has none on a container engine."""
        return self.network is not None and self.network.name == KIND_NETWORK

    @property
    def imageless(self) -> list[str]:
        """The names of the services without an image, which only the embedded runtime can run."""
        return [service.name for service in self.services if not service.image]

    def context_of(self, cluster: Cluster) -> str:
        """Return the kubeconfig context under which the commands of steps find a cluster."""
        return cluster.chosen_context or f"kind-{self.runtime.kind_name(cluster.name)}"

    def process_of(self, service: Service) -> tuple[str, ...] | None:
        """Return the command that the embedded runtime runs in place of a service's image.

        It is the image's `process` in spec.images, or None if there is none, so that the service needs a
        container. A service without an image gets an empty tuple.
        """
        if not service.image:
            return ()
        return next((image.process for image in self.images if image.name == service.image), None)

    def argv_of(self, service: Service) -> tuple[str, ...]:
        """A service's whole command on the embedded runtime."""
        leading = self.process_of(service) if service.entrypoint is None else service.entrypoint
        return (*(leading or ()), *service.arguments)

    @property
    def servers(self) -> set[str]:
        """The names of the services that are expected to keep running, unlike jobs, which end."""
        lasting = (Lifetime.SERVER, Lifetime.SERVER_OR_SETUP)
        return {name for name, lifetime in self.lifetimes.items() if lifetime in lasting}

    @property
    def lifetimes(self) -> dict[str, Lifetime]:
        """Each service's `Lifetime`, by name: whether it is a job that ends or a server."""
        awaited: set[str] = set()
        for service in self.services:
            awaited.update(one.name for one in service.depends_on if one.condition == "completed")
        return {one.name: one.lifetime(is_awaited=one.name in awaited) for one in self.services}


class Environment(SpecModel):
    """The whole of a forge.yaml, which describes one lab."""

    api_version: Literal["forge.praxis.dev/v1alpha1"] = Field(description="Version of this format.")
    kind: Literal["Environment"] = Field(description="Always Environment.")
    metadata: Metadata = Field(description="The environment's name.")
    spec: EnvironmentSpec = Field(description="The environment's resources and settings.")
