"""Exempt GridSite's `Ready` condition from readiness checks.

Grid's operator leaves `Ready` false on a working site whose gateway it has no address for, as a provider's
cluster has none for an edge. A lab that waits for everything would then never come up.
"""

READY_DOES_NOT_COUNT = ("grid.praxis-proxy.io/v1alpha1", "GridSite")
"""The API version and kind whose `Ready` condition is not awaited."""
