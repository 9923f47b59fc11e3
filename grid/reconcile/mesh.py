"""The interface between the reconcile loop and the gossip mesh."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Protocol

from grid.crd.network import GridNetwork
from grid.reconcile.gossip import OwnPlace
from grid.reconcile.world import Capacity, Member, MeshStanding


class Mesh(Protocol):
    """Membership and gossip for all of the operator's networks."""

    def keep(
        self, group: asyncio.TaskGroup, networks: tuple[GridNetwork, ...], unread: frozenset[str]
    ) -> None:
        """Join *networks* and leave deleted ones, in the background.

        unread: networks that exist but failed to parse; they are left unchanged.
        """
        ...

    def rest(self) -> None:
        """Stop gossiping without announcing a leave, because another replica is the leader."""
        ...

    def standings(self) -> Mapping[str, MeshStanding]:
        """Return each network's mesh status, omitting networks that are starting or have no mesh."""
        ...

    def certificates(self) -> Mapping[tuple[str, str], bytes]:
        """Return the gossiped PEM certificates by (network, site)."""
        ...

    def described(self) -> list[dict[str, object]]:
        """Return the mesh section of /status."""
        ...

    def capacities(self) -> tuple[Capacity, ...]:
        """Return the providers of other sites. Unchanged ones keep their object identity."""
        ...

    def members(self) -> Mapping[tuple[str, str], Member]:
        """Return the mesh members by (network, site)."""
        ...

    def reported(self) -> frozenset[tuple[str, str]]:
        """Return each (network, site) whose provider list has arrived, even if it is empty."""
        ...

    def heard(self) -> bool:
        """Check whether every network has completed a first exchange or has no peers to contact."""
        ...

    def publish(self, capacities: tuple[Capacity, ...], own: OwnPlace) -> None:
        """Publish the local site's full state. Cheap if nothing changed."""
        ...


class Alone:
    """A no-op mesh for a single-cluster grid."""

    def keep(
        self, group: asyncio.TaskGroup, networks: tuple[GridNetwork, ...], unread: frozenset[str]
    ) -> None:
        """Join no networks."""

    def rest(self) -> None:
        """Do nothing, since no gossip is running."""

    def standings(self) -> Mapping[str, MeshStanding]:
        return {}

    def certificates(self) -> Mapping[tuple[str, str], bytes]:
        return {}

    def described(self) -> list[dict[str, object]]:
        return []

    def capacities(self) -> tuple[Capacity, ...]:
        return ()

    def members(self) -> Mapping[tuple[str, str], Member]:
        return {}

    def reported(self) -> frozenset[tuple[str, str]]:
        return frozenset()

    def heard(self) -> bool:
        return True

    def publish(self, capacities: tuple[Capacity, ...], own: OwnPlace) -> None:
        """Discard the state, since there are no peers."""
