"""Read the address ranges that a cluster's `kindConfig` sets."""

from collections.abc import Mapping
from contextlib import suppress
from ipaddress import IPv4Network
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from forge.spec.model import Cluster

RANGE_FIELDS = ("podSubnet", "serviceSubnet")


def networking(cluster: Cluster) -> Mapping[str, Any]:
    found = (cluster.kind_config or {}).get("networking")
    return found if isinstance(found, Mapping) else {}


def given_ranges(cluster: Cluster) -> dict[str, IPv4Network]:
    """Return the `podSubnet` and `serviceSubnet` that a cluster's `kindConfig` sets, by field name.

    A field is left out unless it is a single valid IPv4 range, so a dual-stack pair is left out.
    """
    found = {}
    for name in RANGE_FIELDS:
        if "/" in (text := str(networking(cluster).get(name))):
            with suppress(ValueError):
                found[name] = IPv4Network(text, strict=False)
    return found


def all_ranges(cluster: Cluster) -> list[IPv4Network]:
    """Return the IPv4 pod and Service ranges that a cluster's `kindConfig` sets, also in dual-stack pairs."""
    found = []
    for name in RANGE_FIELDS:
        for text in str(networking(cluster).get(name)).split(","):
            with suppress(ValueError):
                found.append(IPv4Network(text.strip(), strict=False))
    return found
