"""Resolved resource definitions, with absolute paths, allocated addresses and derived names.

Class and field names are hashed into stored fingerprints and must not change. Sensitive values are wrapped
in `Secret`.
"""

from forge.plan.impairment import LinkResource
from forge.plan.resources.clusters import BalancerResource, ClusterResource, Driver, PinnedFile, StepResource
from forge.plan.resources.credentials import (
    AuthorityResource,
    LeafResource,
    LeafSecretResource,
    SecretResource,
)
from forge.plan.resources.fields import HASHED_AS_EMPTY, HASHED_IF_SET, NOT_HASHED, Secret
from forge.plan.resources.images import (
    BuildCredential,
    BuildRecipe,
    ImageResource,
    LiveRule,
    LiveSources,
    LoadResource,
    MirrorsResource,
    PullPolicy,
    RegistryRoute,
)
from forge.plan.resources.networks import (
    FlatMember,
    ForwardResource,
    NetworkResource,
    RoutesResource,
    ServiceTarget,
)
from forge.plan.resources.services import (
    CopiedFile,
    DiskResource,
    HealthCheck,
    Mount,
    NetworkMode,
    PortBinding,
    ProbeType,
    RestartPolicy,
    ServiceResource,
)

__all__ = [
    "HASHED_AS_EMPTY",
    "HASHED_IF_SET",
    "NOT_HASHED",
    "AuthorityResource",
    "BalancerResource",
    "BuildCredential",
    "BuildRecipe",
    "ClusterResource",
    "CopiedFile",
    "DiskResource",
    "Driver",
    "FlatMember",
    "ForwardResource",
    "HealthCheck",
    "ImageResource",
    "LabResource",
    "LeafResource",
    "LeafSecretResource",
    "LinkResource",
    "LiveRule",
    "LiveSources",
    "LoadResource",
    "MirrorsResource",
    "Mount",
    "NetworkMode",
    "NetworkResource",
    "PinnedFile",
    "PortBinding",
    "ProbeType",
    "PullPolicy",
    "RegistryRoute",
    "Resource",
    "RestartPolicy",
    "RoutesResource",
    "Secret",
    "SecretResource",
    "ServiceResource",
    "ServiceTarget",
    "StepResource",
]

Resource = NetworkResource | ImageResource | ServiceResource | DiskResource

type LabResource = (
    ClusterResource
    | ForwardResource
    | BalancerResource
    | RoutesResource
    | LinkResource
    | LoadResource
    | MirrorsResource
    | AuthorityResource
    | LeafResource
    | LeafSecretResource
    | SecretResource
    | StepResource
)
