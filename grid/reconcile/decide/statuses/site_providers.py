"""List in a GridSite's status the providers that the site gossips, even those that no gateway can use."""

from collections.abc import Iterable
from typing import Any, NamedTuple

from grid.mesh.model import ProviderCapacity
from grid.mesh.state_codec import whole_provider

_MAX_NAME_BYTES = 256 * 1024


class ListedProvider(NamedTuple):
    """The fields of `GossipedProvider`, in a form that is quick to build and compare in each reconcile."""

    name: str
    phase: str
    drain: str
    invalid: bool
    cluster: str
    serves: tuple[str, ...]


def providers_by_site(capacities: Iterable[ProviderCapacity]) -> dict[str, list[ListedProvider]]:
    found: dict[str, list[ListedProvider]] = {}
    for each in capacities:
        serves = each.models + each.tools
        listed = ListedProvider(
            each.provider, each.phase, each.drain, each.has_invalid_settings, each.cluster, serves
        )
        found.setdefault(each.site, []).append(listed)
    return found


def provider_entries(providers: Iterable[ListedProvider]) -> list[dict[str, Any]]:
    """Return the entries of a GridSite's `status.providers`, up to 256 KiB of names in total."""
    entries = []
    size = 0
    for each in sorted(providers):
        size += len("".join((each.name, each.cluster, *each.serves)).encode())
        if size > _MAX_NAME_BYTES:
            break
        entries.append(
            {
                "name": whole_provider(each.name),
                "phase": str(each.phase),
                "drain": str(each.drain),
                "invalid": each.invalid,
                "cluster": each.cluster,
                "serves": list(each.serves),
            }
        )
    return entries
