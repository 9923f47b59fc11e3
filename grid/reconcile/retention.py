"""Keep the stored candidates of sites that a restarted operator has not heard from yet.

Silence is no evidence against a peer while no peer at all gets through: the fault may be our own address.
So stored candidates start to age at the first contact with the mesh, as if their sites had reported then.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from grid.contract.overlay import Admission, Candidate
from grid.reconcile.sites import Standing
from grid.reconcile.world import FRESH_FOR_S, Capacity, Membership, World


@dataclass(frozen=True, slots=True)
class Retained:
    """One gateway's unconfirmed candidates.

    contact_at: when the first peer was heard, None before. overdue: no peer was heard for as long as a report
    lasts, so the overlay's validity is no longer renewed.
    """

    candidates: tuple[Candidate, ...] = ()
    contact_at: float | None = None
    overdue: bool = False


def update(
    before: Retained, world: World, network: str, own: Iterable[Capacity], ttl_s: float, now: float
) -> Retained:
    """Drop the candidates that are superseded or expired, and close stale ones to new sessions."""
    if not before.candidates or not world.has_mesh(network):
        return Retained()
    contact_at = before.contact_at
    if contact_at is None and _has_contact(world, network):
        contact_at = now
    declared = {(each.site, each.cluster) for each in own if each.network == network}
    candidates = []
    for candidate in before.candidates:
        key = (network, candidate.site)
        member = world.members.get(key)
        if candidate.site == world.site or (candidate.site, candidate.cluster) in declared:
            continue
        if member is not None and (key in world.reported or member.state is Membership.LEFT):
            continue
        stale_at = (now if contact_at is None else contact_at) + FRESH_FOR_S
        if member is not None and member.state is Membership.DEAD:
            stale_at = min(stale_at, member.since)
        if now < stale_at:
            candidates.append(candidate)
        elif now <= stale_at + ttl_s:
            candidates.append(replace(candidate, fresh=False, admission=Admission.EXISTING_ONLY))
    overdue = contact_at is None and now > world.started_at + FRESH_FOR_S + ttl_s
    return Retained(tuple(candidates), contact_at, overdue) if candidates else Retained()


def routable_sites(retained: Retained, standings: Mapping[str, Standing]) -> set[str]:
    """Return the retained sites whose gateway probes allow routing to them.

    An operator that hears no peer and reaches no gateway may be the one that is cut off, so it keeps the
    unreachable sites. A wrong certificate always counts.
    """
    sites = {candidate.site for candidate in retained.candidates} & standings.keys()
    verified = {site for site in sites if standings[site].verified}
    if verified or retained.contact_at is not None:
        return verified
    return {site for site in sites if standings[site].phase == "Unreachable"}


def _has_contact(world: World, network: str) -> bool:
    """Whether a peer was heard, or the mesh runs and has no peer to wait for."""
    mesh = world.meshes.get(network)
    if world.settled and mesh is not None and mesh.running:
        return True
    return any(name == network for name, _ in (*world.members, *world.reported))
