"""Refuse the tenants whose new limits a gateway cannot load, because its configuration is rejected."""

from edge.chain import Exchange, Response, refuse
from grid.contract.names import entry_name

_WHY = "This gateway cannot load your new limits until its operator fixes its configuration."


def refuse_if_suspended(exchange: Exchange, suspended: set[str]) -> Response | None:
    """Return a 503 if the request's tenant is *suspended*. `NAME/` stands for all people behind a key."""
    is_suspended = entry_name(suspended, exchange.tenant or "") is not None
    if exchange.key_tenant is not None and f"{exchange.key_tenant}/" in suspended:
        is_suspended = True
    return refuse(exchange, 503, "auth_unavailable", _WHY, retry_after_s=5) if is_suspended else None
