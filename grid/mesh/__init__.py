"""Gossip between sites: the transport for SWIM nodes, and the operator's keys, peers and published state."""
