"""Backward-compatible aliases for names that are now in `grid.mesh.manager`."""

from grid.mesh import manager


class Meshing(manager.MeshManager):
    keep = manager.MeshManager.sync
    rest = manager.MeshManager.stop
    standings = manager.MeshManager.statuses
    described = manager.MeshManager.describe
    heard = manager.MeshManager.has_synced
    reported = manager.MeshManager.reported_sites
