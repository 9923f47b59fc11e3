"""Backward-compatible aliases for names that are now in `grid.mesh.gossip`."""

from grid.mesh import gossip

Teller = gossip.GossipPublisher
OwnPlace = gossip.LocalSiteInfo


class Listener(gossip.GossipReceiver):
    hear = gossip.GossipReceiver.handle
    reported = gossip.GossipReceiver.reported_sites
