"""Run the TCP and HTTP health checks of `forge.probes` as blocking calls.

They are imported on first use, because they need asyncio and ssl, which are slow to import.
"""

from collections.abc import Coroutine
from typing import TYPE_CHECKING

from forge.probes.result import ProbeResult, http_request, status_result, timeout_result
from forge.threads import IMPORT_LOCK, in_background

if TYPE_CHECKING:
    from forge.probes.network import Exempt

__all__ = ["http", "http_request", "status_result", "tcp", "timeout_result"]


def tcp(
    address: str, port: int, timeout_s: float, *, proxied: bool = False, exempt: Exempt | None = None
) -> ProbeResult:
    with IMPORT_LOCK:
        from forge.probes import network

    return _wait(network.tcp(address, port, timeout_s, proxied=proxied, exempt=exempt))


def http(
    address: str, port: int, path: str, timeout_s: float, *, exempt: Exempt | None = None
) -> ProbeResult:
    with IMPORT_LOCK:
        from forge.probes import network

    return _wait(network.http(address, port, path, timeout_s, exempt=exempt))


def _wait(probe: Coroutine[None, None, ProbeResult]) -> ProbeResult:
    with IMPORT_LOCK:
        import asyncio

    return in_background(lambda: asyncio.run(probe)).result()  # this thread may be running an event loop
