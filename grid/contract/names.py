"""API versions, ConfigMap names, labels and annotations that overlay consumers depend on."""

import hashlib
from collections.abc import Container, Iterable

GROUP = "grid.praxis-proxy.io"
CRD_VERSION = "v1alpha1"

OVERLAY_V1ALPHA2 = "grid.praxis.fast/v1alpha2"
OVERLAY_V1ALPHA1 = f"{GROUP}/v1alpha1"

OVERLAY_KEY = "grid-config.json"
OVERLAY_PREFIX = "grid-overlay-"
INFERENCE_MODEL = "inference_model"
MCP_TOOL = "mcp_tool"

# The server-side apply field manager for all of the operator's writes.
FIELD_MANAGER = "grid-operator"
LABEL_MANAGED_BY = "app.kubernetes.io/managed-by"
LABEL_NETWORK = f"{GROUP}/network"
LABEL_GATEWAY = f"{GROUP}/gateway"
LABEL_TOPOLOGY = f"{GROUP}/topology"
LABEL_AUTO_DISCOVER = f"{GROUP}/auto-discover-sites"
LABEL_AUTO_DISCOVERED = f"{GROUP}/auto-discovered"
# An access label that only the site in its value meets. No site has it, so older operators admit none.
LABEL_ONLY_SITE = f"{GROUP}/only-site"
ANNOTATION_REVISION = f"{GROUP}/overlay-revision"
ANNOTATION_CONFIG_VERSION = f"{GROUP}/config-version"
ANNOTATION_DIGEST = f"{GROUP}/overlay-content-digest"

OPERATOR_LEASE = "grid-operator"

# The Secrets that the operator reads as files: the site's certificate, and credentials for probing providers.
SITE_SECRET = "site-tls"  # noqa: S105 (a name)
PROBE_SECRET = "grid-probe-credentials"  # noqa: S105 (a name)

# Maximum length of a label value or DNS label (RFC 1123, 2.1; apimachinery's validation.go).
MAX_NAME = 63
_PART_LENGTH = 20
_MAX_CLUSTER_NAME = 256


def overlay_configmap(network: str, gateway: str) -> str:
    """Return the name of a gateway's overlay ConfigMap, at most 63 characters.

    A longer name keeps 20 characters of each part plus an 8-digit hash, so common prefixes do not collide.
    """
    whole = f"{OVERLAY_PREFIX}{network}-{gateway}"
    if len(whole) <= MAX_NAME:
        return whole
    suffix = _short_hash(f"{network}/{gateway}")
    return f"{OVERLAY_PREFIX}{_truncate(network, _PART_LENGTH)}-{_truncate(gateway, _PART_LENGTH)}-{suffix}"


def limited_name(tenant: str) -> str:
    """Return the name under which limits count *tenant*: an email address has its ASCII letters lowered."""
    return tenant.encode().lower().decode() if "@" in tenant else tenant


def entry_name(names: Container[str], tenant: str) -> str | None:
    """Return the name of *tenant*'s entry among *names*: its exact spelling, else `limited_name`, or None."""
    if tenant in names:
        return tenant
    folded = limited_name(tenant)
    return folded if folded in names else None


def site_cluster(site: str) -> str:
    """Return the name of the gateways' upstream cluster that a site's own servers share by default."""
    return f"gateway-{site}"


def backend_cluster(provider: str) -> str:
    """Return the name of a provider's cluster in its provider gateway."""
    return f"backend-{provider}"


def api_cluster(site: str, provider: str, sites: Iterable[str]) -> str:
    """Return the default upstream cluster name for a provider outside the grid, such as a paid API.

    If that name would be too long, the site's shared cluster is returned.

    Args:
        sites: The names of all known sites.
    """
    name = f"{site}-{provider}"
    # The provider `east-openai` of the site `us` must not take a name that the site `us-east` may need.
    if any(len(other) > len(site) and f"{name}-".startswith(f"{other}-") for other in sites):
        name = f"{site}_{provider}"
    cluster = site_cluster(name)
    return cluster if len(cluster) <= _MAX_CLUSTER_NAME else site_cluster(site)


def is_api_cluster(cluster: str, site: str) -> bool:
    """Return whether *cluster* has the form that `api_cluster` gives the paid APIs of *site*."""
    return cluster.startswith((f"{site_cluster(site)}-", f"{site_cluster(site)}_"))


def label_value(name: str) -> str:
    """Fit *name* into a 63-character label value, truncating it and appending a hash if needed."""
    if len(name) <= MAX_NAME:
        return name
    return f"{_truncate(name, MAX_NAME - 9)}-{_short_hash(name)}"


def _truncate(name: str, length: int) -> str:
    """Truncate *name* without leaving a trailing `-` or `.`, which DNS labels forbid."""
    return name[:length].rstrip("-.")


def _short_hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:8]
