"""Exempt GridSite's `Ready` condition from readiness checks, for labs made from older templates.

Those templates set `spec.wait`, and build the operator of their own release. That operator leaves `Ready`
false on a working site that has nothing to probe, so such a lab would never come up.
"""

READY_DOES_NOT_COUNT = ("grid.praxis-proxy.io/v1alpha1", "GridSite")
"""The API version and kind whose `Ready` condition is not awaited."""
