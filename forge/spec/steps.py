"""Schema of stack steps, with one model per step type.

A step's dump is its fingerprint. Give a new field `exclude_if`, so that recorded steps do not run again.
"""

from __future__ import annotations

from collections.abc import Mapping
from operator import not_
from typing import Annotated, Any, ClassVar, Literal, Self

from pydantic import Field, model_validator

from forge.spec.fields import (
    AnyZone,
    DataKey,
    Duration,
    EnvValue,
    Flag,
    HttpsUrl,
    Integer,
    Label,
    NonBlank,
    ObjectName,
    Port,
    RelativePath,
    SecretName,
    Sha256,
    SpecModel,
    Text,
    Upstream,
    Variable,
    field_error,
)


class BaseStep(SpecModel):
    """Fields common to all steps. TEMPLATED lists the attributes that may contain {{ }} templates."""

    TEMPLATED: ClassVar[tuple[str, ...]] = ()

    retries: Annotated[Integer, Field(ge=0, le=100)] = Field(
        default=0, description="Number of retries after a failure, 0 to 100."
    )
    timeout: Duration | None = Field(default=None, description="Total time limit of the step.")
    when: NonBlank | None = Field(
        default=None,
        description="Run only if this is true: `a == b`, `a != b`, or a single template.",
    )


class UrlStep(BaseStep):
    """Downloads a manifest, compares its checksum and applies it."""

    TEMPLATED = ("url", "sha256")
    type: Literal["url"] = Field(description="Download, check and apply a manifest.")
    url: HttpsUrl = Field(description="HTTPS URL of the manifest.")
    sha256: Sha256 = Field(description="SHA-256 of its bytes as 64 hex digits, or one template.")


class ManifestStep(BaseStep):
    """Applies a manifest file or directory without templating."""

    TEMPLATED = ("path",)
    type: Literal["manifest"] = Field(description="Apply a manifest file or folder.")
    path: RelativePath = Field(description="File, or folder whose *.yaml are applied in order.")


class KustomizeStep(BaseStep):
    """Builds a kustomization with kubectl and applies it."""

    TEMPLATED = ("path",)
    type: Literal["kustomize"] = Field(description="Build and apply a kustomization.")
    path: RelativePath = Field(description="Folder of the kustomization.")


class HelmStep(BaseStep):
    """Installs or upgrades a Helm release."""

    TEMPLATED = ("chart", "version", "values", "repo", "values_files")
    type: Literal["helm"] = Field(description="Install or upgrade a Helm release.")
    release: Label = Field(description="Name of the release.")
    chart: NonBlank = Field(description="Local path, OCI reference, or name in a repository.")
    version: NonBlank = Field(description="Version of the chart.")
    namespace: Label | None = Field(default=None, description="Namespace, created if missing.")
    values: Mapping[Text, Any] = Field(
        default_factory=dict, repr=False, description="Chart values; strings may use templates."
    )
    values_files: tuple[RelativePath, ...] = Field(
        default=(), exclude_if=not_, description="Values files; later ones and `values` take precedence."
    )
    repo: Text | None = Field(
        default=None,
        exclude_if=not_,
        pattern=r"^[^@\s]+$",
        description="URL of the repository that has `chart`, without credentials.",
    )
    plain_http: Flag = Field(default=False, exclude_if=not_, description="Reach an OCI registry without TLS.")
    wait: Flag = Field(default=False, exclude_if=not_, description="Wait until the release is ready.")


class DeploymentStep(BaseStep):
    """Creates a single-container Deployment."""

    TEMPLATED = ("image", "args")
    type: Literal["deployment"] = Field(description="Create a single-container Deployment.")
    name: Label = Field(description="Name of the Deployment and of its app label.")
    image: NonBlank = Field(description="Image of the container.")
    namespace: Label | None = Field(default=None, description="Namespace.")
    args: tuple[Text, ...] = Field(default=(), repr=False, description="Arguments of the container.")


class ServiceStep(BaseStep):
    """Creates a Service for the pods of a deployment step."""

    type: Literal["service"] = Field(description="Create a Service.")
    name: Label = Field(description="Name of the Service, and the app label it selects.")
    port: Port = Field(description="Port of the Service and of its pods.")
    namespace: Label | None = Field(default=None, description="Namespace.")


class WaitStep(BaseStep):
    """Waits until a resource meets a condition."""

    TEMPLATED = ("resource", "condition")
    type: Literal["wait"] = Field(description="Wait for a resource.")
    resource: NonBlank = Field(description="Resource as kind/name.")
    condition: NonBlank = Field(
        description="A condition such as available, or exists, deleted, or jsonpath={...}=value."
    )
    timeout: Duration = Field(description="How long to wait.")
    namespace: Label | None = Field(default=None, description="Namespace.")


class ExecStep(BaseStep):
    """Runs a command on the host, without a shell."""

    TEMPLATED = ("command", "env")
    type: Literal["exec"] = Field(description="Run a command on this machine.")
    command: tuple[NonBlank, ...] = Field(min_length=1, repr=False, description="Program and arguments.")
    env: Mapping[Variable, EnvValue] = Field(
        default_factory=dict, repr=False, description="Additional environment variables."
    )


class ForEachStep(BaseStep):
    """Repeats steps for each item of a list among the cluster's properties."""

    TEMPLATED = ("property",)
    type: Literal["for-each"] = Field(description="Repeat steps for each item of a list.")
    property: NonBlank = Field(description="Name of the list in clusters[].properties; at most 256 items.")
    steps: tuple[Step, ...] = Field(min_length=1, description="Steps to repeat; `item` is the current item.")


class MetallbAutoPoolStep(BaseStep):
    """Creates MetalLB's address pool from the cluster's share of the lab network."""

    type: Literal["metallb-auto-pool"] = Field(description="Create MetalLB's address pool.")
    name: Label = Field(description="Name of the pool.")


class CoreDnsForwardStep(BaseStep):
    """Makes the cluster's DNS forward a zone."""

    type: Literal["core-dns-forward"] = Field(description="Forward a DNS zone.")
    zone: AnyZone = Field(description="DNS zone; may be a single label.")
    upstreams: tuple[Upstream, ...] = Field(min_length=1, description="Servers, each as host or host:port.")


class CaptureStep(BaseStep):
    """Waits for a value in a resource and stores it as captures.<cluster>.<key>."""

    TEMPLATED = ("resource", "jsonpath", "key")
    type: Literal["capture"] = Field(description="Capture a value from a resource.")
    resource: NonBlank = Field(description="Resource as kind/name.")
    namespace: Label | None = Field(default=None, description="Namespace.")
    jsonpath: NonBlank = Field(description="JSONPath of the value, such as {.status.x}.")
    key: NonBlank = Field(description="Name of the value, without dots; for-each items may be part of it.")
    timeout: Duration = Field(description="How long to wait for a value that is not empty.")
    interval: Duration = Field(description="Polling interval.")

    @property
    def is_secret(self) -> bool:
        """Whether it reads a Secret, or may because its kind is a template."""
        kind = self.resource.partition("/")[0].lower()
        return "{{" in kind or kind.partition(".")[0] in ("secret", "secrets")


class TemplateManifestStep(BaseStep):
    """Renders a manifest file and applies it."""

    TEMPLATED = ("path",)
    type: Literal["template-manifest"] = Field(description="Render and apply a manifest.")
    path: RelativePath = Field(description="The template.")


class TemplateFileStep(BaseStep):
    """Renders a template to a file."""

    TEMPLATED = ("source", "target")
    type: Literal["template-file"] = Field(description="Render a file.")
    source: RelativePath = Field(description="The template.")
    target: RelativePath = Field(description="Output file, replaced atomically.")


class ConfigMapStep(BaseStep):
    """Creates a ConfigMap."""

    TEMPLATED = ("data", "files")
    type: Literal["configmap"] = Field(description="Create a ConfigMap.")
    name: ObjectName = Field(description="Name of the ConfigMap.")
    namespace: Label | None = Field(default=None, description="Namespace.")
    data: Mapping[DataKey, Text] = Field(
        default_factory=dict, repr=False, description="Literal entries; may use templates."
    )
    files: Mapping[DataKey, RelativePath] = Field(
        default_factory=dict, description="Entries read from files, as key: path."
    )


class SecretStep(BaseStep):
    """Creates a Secret."""

    TEMPLATED = ("data", "files")
    type: Literal["secret"] = Field(description="Create a Secret.")
    name: ObjectName = Field(description="Name of the Secret.")
    namespace: Label | None = Field(default=None, description="Namespace.")
    secret_type: NonBlank = Field(default="Opaque", description="Kubernetes Secret type.")
    data: Mapping[DataKey, Text] = Field(
        default_factory=dict, repr=False, description="Literal entries; may use templates."
    )
    files: Mapping[DataKey, RelativePath] = Field(
        default_factory=dict, description="Entries read from files, as key: path."
    )
    secrets: Mapping[DataKey, SecretName] = Field(
        default_factory=dict, description="Entries that are generated secrets, key: name in spec.secrets."
    )
    overwrite: Flag = Field(
        default=False, exclude_if=not_, description="Allow modifying a Secret that this lab did not create."
    )


class KubeconfigStep(BaseStep):
    """Writes a kubeconfig that authenticates as a ServiceAccount."""

    TEMPLATED = ("target",)
    type: Literal["kubeconfig"] = Field(description="Write a kubeconfig for a ServiceAccount.")
    service_account: Label = Field(description="The ServiceAccount.")
    namespace: Label = Field(description="Namespace of the ServiceAccount.")
    target: RelativePath = Field(description="Where the kubeconfig is written.")
    context: NonBlank | None = Field(default=None, description="Context name. Defaults to the cluster's.")
    address: Literal["network", "host"] = Field(
        default="network", description="Whether it is used from the lab network or from this machine."
    )
    lifetime: Duration = Field(default="365d", description="How long its token is valid.")


class DeleteStep(BaseStep):
    """Deletes a resource, or those in a manifest. Missing resources are ignored."""

    TEMPLATED = ("resource", "path")
    type: Literal["delete"] = Field(description="Delete a resource.")
    resource: NonBlank | None = Field(default=None, description="Resource as kind/name.")
    path: RelativePath | None = Field(default=None, description="Manifest of the resources to delete.")
    namespace: Label | None = Field(default=None, description="Namespace.")

    @model_validator(mode="after")
    def _one(self) -> Self:
        if (self.resource is None) == (self.path is None):
            raise field_error("FG0105", "a delete step needs either resource or path")
        return self


class HttpWaitStep(BaseStep):
    """Waits until a URL returns the expected response."""

    TEMPLATED = ("url", "contains", "ca")
    type: Literal["http-wait"] = Field(description="Wait for an HTTP response.")
    url: Annotated[NonBlank, Field(pattern=r"^https?://.")] = Field(description="HTTP or HTTPS URL.")
    status: Annotated[Integer, Field(ge=100, le=599)] | None = Field(
        default=None, description="Expected status code. Defaults to any from 200 to 399."
    )
    contains: Text | None = Field(default=None, description="Text that the body must contain.")
    ca: RelativePath | None = Field(default=None, description="CA certificate to trust.")
    timeout: Duration = Field(description="How long to wait.")
    interval: Duration = Field(default="1s", description="Polling interval.")


Step = Annotated[
    UrlStep
    | ManifestStep
    | KustomizeStep
    | HelmStep
    | DeploymentStep
    | ServiceStep
    | WaitStep
    | ExecStep
    | ForEachStep
    | MetallbAutoPoolStep
    | CoreDnsForwardStep
    | CaptureStep
    | TemplateManifestStep
    | TemplateFileStep
    | ConfigMapStep
    | SecretStep
    | KubeconfigStep
    | DeleteStep
    | HttpWaitStep,
    Field(discriminator="type"),
]


class Stack(SpecModel):
    """Steps that are applied to a cluster in order."""

    description: Text | None = Field(default=None, description="Purpose of the stack.")
    steps: tuple[Step, ...] = Field(default=(), description="The steps, in order.")
