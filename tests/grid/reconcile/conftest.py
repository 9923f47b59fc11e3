"""The operator's tests share one real API server."""

from tests.real.grid_api import grid_control_plane

__all__ = ["grid_control_plane"]
