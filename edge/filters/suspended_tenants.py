"""Refuse the tenants whose new limits a gateway cannot load, because its configuration is rejected."""

from edge.chain import Exchange, Response, refuse
from edge.config.limits import Suspension

_WHY = "This gateway cannot load your new limits until its operator fixes its configuration."


def refuse_if_suspended(exchange: Exchange, suspended: list[Suspension]) -> Response | None:
    """Return a 503 if the request's tenant is *suspended*."""
    if any(each.covers(exchange.tenant or "", exchange.key_tenant) for each in suspended):
        return refuse(exchange, 503, "auth_unavailable", _WHY, retry_after_s=5)
    return None
