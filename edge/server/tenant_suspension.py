"""Suspend the tenants whom a peer has limited further, while this gateway's configuration is rejected.

Inherited limits take effect only with a reload, so these tenants would be served past their limit. A stricter
default suspends nearly everybody. The gateway is then unready too, so that a load balancer uses its peers.
"""

from collections.abc import Mapping

from edge.chain import Chain
from edge.config.limits import Suspension
from edge.filters.api_key_auth.filter import ApiKeyAuth
from edge.filters.jwt_auth.filter import JwtAuth
from edge.filters.secret_reader import SecretReader
from edge.limits.rules import suspensions
from edge.limits.stated import stated_limits
from edge.server.runtime_config import RuntimeConfig
from edge.server.shared_state import read_standing, shared_key_file


def tenants_to_suspend(config: RuntimeConfig) -> dict[str, list[Suspension]]:
    """Return, by listener, the tenants whose inherited limits are stricter on disk than in *config*.

    Blocks, and raises FilterConfigError if the cache of limits is damaged.
    """
    keys_file = shared_key_file(config.loaded)
    if keys_file is None:
        return {}
    on_disk = read_standing(config.loaded, keys_file, SecretReader(), config.limits.known)
    suspended = {}
    for listener, own in stated_limits(config.loaded).items():
        if tenants := suspensions(own, config.limits.listeners[listener], on_disk.listeners[listener]):
            suspended[listener] = tenants
    return suspended


def suspend(config: RuntimeConfig, by_listener: Mapping[str, list[Suspension]]) -> None:
    """Refuse exactly these tenants from now on. Call this on the event loop's thread."""
    for chain in config.chains.values():
        for suspended in _suspended_at(chain):
            suspended.clear()
    for listener, tenants in by_listener.items():  # listeners may share a filter
        for suspended in _suspended_at(config.chains[listener]):
            suspended.extend(tenants)


def lacks_a_default(config: RuntimeConfig | None) -> bool:
    """Return whether tenants are suspended because a peer's stricter default cannot be loaded."""
    if config is None:
        return False
    for chain in config.chains.values():
        for suspended in _suspended_at(chain):
            if any(each.all_but is not None for each in suspended):
                return True
    return False


def _suspended_at(chain: Chain) -> list[list[Suspension]]:
    return [step.filter.suspended for step in chain.steps if isinstance(step.filter, ApiKeyAuth | JwtAuth)]
