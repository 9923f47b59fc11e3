"""Find the parts of a lab that cannot work when the container engine is on another machine."""

from __future__ import annotations

from ipaddress import ip_address

from forge.errors import ToolMissing
from forge.host.engine.client import Engine
from forge.host.engine.errors import needs_local_engine
from forge.plan.resources import ClusterResource, Driver, ServiceResource


def unsupported_error(engine: Engine, resource: object) -> ToolMissing | None:
    if engine.remote_host is None:
        return None
    if isinstance(resource, ClusterResource) and resource.driver is Driver.KIND:
        return needs_local_engine(
            f"KIND cluster {resource.name!r}",
            engine.endpoint,
            "kind publishes the API server on the loopback interface of the engine's machine",
            "run Forge in the engine's network namespace (tcp://localhost), or use --runtime embedded",
        )
    if isinstance(resource, ServiceResource):
        for port in resource.ports:
            if ip_address(port.bind).is_loopback:
                return needs_local_engine(
                    f"port {port.bind}:{port.host} of service {resource.name!r}",
                    engine.endpoint,
                    "it would listen on the loopback interface of the engine's machine",
                    f"set bindAddress to 0.0.0.0 and connect to {engine.remote_host}:{port.host}",
                )
    return None
