"""Backward-compatible aliases for names that are now in `grid.mesh.peer_store`."""

from grid.mesh import peer_store

memory_name = peer_store.configmap_name
ahead = peer_store.reserve_revisions
higher = peer_store.merge_checkpoints


class Remembered(peer_store.PeerStore):
    keep = peer_store.PeerStore.save
