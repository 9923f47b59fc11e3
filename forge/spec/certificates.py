"""Schema of certificates, generated secrets and inputs."""

from operator import not_
from typing import Annotated, Literal

from pydantic import Field, ValidatorFunctionWrapHandler, WrapValidator

from forge.spec.fields import (
    Address,
    Duration,
    EnvValue,
    Flag,
    Integer,
    Label,
    NonBlank,
    ObjectName,
    RelativePath,
    SpecModel,
    Text,
)
from forge.spec.object_metadata import ObjectMetadata


def _unless_template(value: object, check: ValidatorFunctionWrapHandler) -> object:
    return value if isinstance(value, str) and "{{" in value else check(value)


class SecretTarget(ObjectMetadata):
    """A Secret of type kubernetes.io/tls that also gets ca.crt."""

    cluster: Label = Field(description="Cluster in which to create the Secret.")
    name: ObjectName = Field(description="Name of the Secret.")
    namespace: Label = Field(default="default", description="Namespace, created if missing.")


class AuthoritySecret(SecretTarget):
    """A Secret with an authority's certificate and private key. Whoever reads it can issue certificates."""

    format: Literal["tls", "istio"] = Field(
        default="tls",
        description=(
            "tls: tls.crt, tls.key and ca.crt. "
            "istio: ca-cert.pem, ca-key.pem, cert-chain.pem and root-cert.pem."
        ),
    )


class Authority(SpecModel):
    """A certificate authority of this lab. Its certificate is .forge/runtime/certs/<name>/ca.crt."""

    name: Label = Field(description="Name, unique among authorities and leaves.")
    common_name: NonBlank | None = Field(default=None, description="Subject CN. Defaults to the name.")
    organization: NonBlank | None = Field(default=None, description="Subject O.")
    lifetime: Duration = Field(default="3650d", description="Validity period, such as 90d or 24h.")
    parent: Label | None = Field(default=None, description="The authority that signs it. Without it, a root.")
    secrets: tuple[AuthoritySecret, ...] = Field(
        default=(), description="Secrets to copy it and its key into."
    )


class AlternativeNames(SpecModel):
    """A certificate's subject alternative names. Use templates for captured values and cluster addresses."""

    dns: tuple[Annotated[NonBlank, Field(max_length=253)], ...] = Field(default=(), description="DNS names.")
    ip: tuple[Annotated[Address, WrapValidator(_unless_template)], ...] = Field(
        default=(), description="IP addresses."
    )
    uri: tuple[NonBlank, ...] = Field(default=(), description="URIs, such as SPIFFE ids.")


class Leaf(SpecModel):
    """A certificate with its key: tls.crt, tls.key and ca.crt in one folder."""

    name: Label = Field(description="Name, unique among authorities and leaves.")
    authority: Label = Field(description="The authority that signs it.")
    common_name: NonBlank | None = Field(default=None, description="Subject CN. Defaults to the name.")
    organization: NonBlank | None = Field(default=None, description="Subject O.")
    sans: AlternativeNames = Field(default_factory=AlternativeNames, description="Subject alternative names.")
    usages: tuple[Literal["server", "client"], ...] = Field(
        default=("server", "client"), min_length=1, description="Extended key usages."
    )
    lifetime: Duration = Field(default="365d", description="Validity period; renewed before expiry.")
    directory: RelativePath | None = Field(
        default=None, description="Output directory. Defaults to .forge/runtime/certs/<name>."
    )
    secrets: tuple[SecretTarget, ...] = Field(default=(), description="Secrets to copy it into.")


class Certificates(SpecModel):
    """Authorities and the certificates they sign."""

    enabled: Flag = Field(default=False, description="Accepted from older files; has no effect.")
    authorities: tuple[Authority, ...] = Field(default=(), description="Certificate authorities.")
    leaves: tuple[Leaf, ...] = Field(default=(), description="Leaf certificates.")


class GeneratedSecret(SpecModel):
    """Random bytes generated once and stored in .forge/secrets/<name>/value, readable only by the owner."""

    name: Label = Field(description="Name, unique in the file.")
    bytes: Annotated[Integer, Field(ge=1, le=4096)] = Field(
        default=32, description="Number of random bytes, 1 to 4096."
    )
    encoding: Literal["raw", "hex", "base64"] = Field(
        default="hex", description="Encoding of the stored value: raw, hex or base64."
    )


class Input(SpecModel):
    """A variable of the caller's environment that `${env:NAME}` may use in this file."""

    name: Annotated[Text, Field(pattern=r"^[A-Za-z_][A-Za-z0-9_]{0,255}$")] = Field(
        description="Name of the variable."
    )
    type: Literal["string", "integer", "number", "boolean"] | None = Field(
        default=None,
        exclude_if=not_,
        description="Checks the value, and gives it this type in helm values, patches and properties. "
        "A default of true or false implies boolean.",
    )
    default: EnvValue | None = Field(
        default=None,
        repr=False,
        description="Value if the variable is unset, taken as spelled. Without it the variable is required.",
    )
    secret: Flag | None = Field(
        default=None,
        description="true: always masked. false: public, never masked. Unset: masked in logs and previews.",
    )
    description: Text | None = Field(default=None, description="Purpose of the variable.")
