"""Find the parts of a lab that cannot work when the container engine is on another machine.

The same limits apply when Forge itself runs in a container and uses the host's Docker socket.
"""

from ipaddress import ip_address
from pathlib import PurePosixPath

from forge.errors import ToolMissing
from forge.host.engine.client import Engine
from forge.host.engine.errors import needs_local_engine
from forge.host.engine.models import ContainerInfo
from forge.plan.resources import ClusterResource, Driver, ServiceResource


def unsupported_error(engine: Engine, resource: object) -> ToolMissing | None:
    if engine.own_container is not None:
        return _beside_own_container(engine, engine.own_container, resource)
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


def _beside_own_container(engine: Engine, own: ContainerInfo, resource: object) -> ToolMissing | None:
    share_network = "start this container with --network=host, or use --runtime embedded"
    if isinstance(resource, ClusterResource) and resource.driver is Driver.KIND and engine.remote_host:
        why = "kind publishes the API server on the host's loopback interface"
        return _in_container(f"KIND cluster {resource.name!r}", why, share_network)
    if not isinstance(resource, ServiceResource):
        return None
    for port in resource.ports:
        if engine.remote_host and ip_address(port.bind).is_loopback:
            return _in_container(
                f"port {port.endpoint} of service {resource.name!r}",
                "it would listen on the host's loopback interface, which this container cannot reach",
                f"publish it on 0.0.0.0 and connect to {engine.remote_host}, {share_network}",
            )
    for mount in resource.mounts:
        if not (mount.volume or mount.is_foreign or _is_same_on_host(mount.source, own)):
            return _in_container(
                f"a mount of service {resource.name!r}",
                f"the engine would look for {mount.source} on the host, not in this container",
                "give the lab's folder the same path here as on the host, or use --runtime embedded",
            )
    return None


def _is_same_on_host(path: str, own: ContainerInfo) -> bool:
    above = [target for target in own.mount_sources if PurePosixPath(path).is_relative_to(target)]
    if not above:
        return False
    target = max(above, key=len)
    return own.mount_sources[target].removeprefix("/host_mnt") == target  # Docker Desktop's prefix


def _in_container(feature: str, why: str, hint: str) -> ToolMissing:
    what = f"{feature} cannot work, because Forge runs in a container and uses the host's engine"
    return ToolMissing("FG0303", what, why=why, hint=hint, changed=False)
