"""The interface between the reconcile loop and the gossip mesh."""

import asyncio
from collections.abc import Mapping
from typing import Protocol

from grid.crd.network import GridNetwork
from grid.crd.site import GridSite
from grid.mesh.gossip import LocalSiteInfo
from grid.mesh.model import MeshStatus, ProviderCapacity, SiteMember
from grid.mesh.spend_codec import SpendGossip


class GossipMesh(Protocol):
    """Membership and gossip for all of the operator's networks."""

    def sync(
        self, group: asyncio.TaskGroup, networks: tuple[GridNetwork, ...], unread: frozenset[str]
    ) -> None:
        """Join *networks* and leave deleted ones, in the background.

        unread: networks that exist but failed to parse; they are left unchanged.
        """
        ...

    def set_trust(self, sites: tuple[GridSite, ...], networks: tuple[GridNetwork, ...]) -> None:
        """Verify gossiped state against the pins of *sites* and the CAs of *networks*.

        This also applies to state that was already received.
        """
        ...

    def stop(self) -> None:
        """Stop gossiping without announcing a leave, because another replica is the leader."""
        ...

    def statuses(self) -> Mapping[str, MeshStatus]:
        """Return each network's mesh status, omitting networks that are starting or have no mesh."""
        ...

    def certificates(self) -> Mapping[tuple[str, str], bytes]:
        """Return the gossiped PEM certificates by (network, site)."""
        ...

    def describe(self) -> list[dict[str, object]]:
        """Return the mesh section of /status."""
        ...

    def capacities(self) -> tuple[ProviderCapacity, ...]:
        """Return the providers of other sites. Unchanged ones keep their object identity."""
        ...

    def members(self) -> Mapping[tuple[str, str], SiteMember]:
        """Return the mesh members by (network, site)."""
        ...

    def reported_sites(self) -> frozenset[tuple[str, str]]:
        """Return each (network, site) whose provider list has arrived, even if it is empty."""
        ...

    def spend(self) -> Mapping[tuple[str, str], SpendGossip]:
        """Return the spend that other sites gossip, by (network, site)."""
        ...

    def set_spend(self, spend: Mapping[str, SpendGossip]) -> None:
        """Set the tenant spend that this site gossips in each network, from the next call of `publish`."""
        ...

    def name_conflict_updates(self) -> int:
        """Return how many gossip updates have shown another live process using this site's name."""
        ...

    def has_synced(self) -> bool:
        """Return whether every network has completed a first exchange of state with a peer.

        A network that has no peers to contact, or whose mesh cannot start, also counts as synced.
        """
        ...

    def publish(self, capacities: tuple[ProviderCapacity, ...], own: LocalSiteInfo) -> None:
        """Gossip this site's providers, metadata, gateway address and certificate to the other sites.

        The arguments are the site's full state. The call is cheap if nothing changed.
        """
        ...
