"""Turn spec.registry into services, and into the settings with which nodes find them.

Each lab runs its own registry containers, so they are started, checked and removed like any service, and a
login stays in the lab that gave it. Only the caches' volumes are shared, which Distribution supports.
"""

import hashlib
import json
from typing import Any

from forge.plan.network.host_ports import port_bindings
from forge.plan.resources import RegistryRoute
from forge.plan.runtimes import traits_of
from forge.plan.services.volumes import CACHE_VOLUMES
from forge.plan.values import Allocation
from forge.spec.images import qualify
from forge.spec.model import Environment
from forge.spec.registry import LOCAL, Cache, Registry
from forge.spec.services import Service, Volume
from praxis_frozen import Frozen

_PORT = 5000
_STORAGE = "/var/lib/registry"
_CONFIG = f"""\
version: 0.1
log: {{level: warn}}
storage: {{filesystem: {{rootdirectory: {_STORAGE}}}}}
http: {{addr: ":{_PORT}"}}
"""
"""The configuration of a registry container.

It lacks `storage.delete`, so expiry deletes nothing, and a cache keeps its images until it is cleared.
"""

_SERVE = f"""\
trap 'exit 0' TERM
printf %s '{_CONFIG}' >/tmp/config.yml
registry serve /tmp/config.yml & wait $!
"""
# A cache exits at start-up if its upstream is unreachable, or if its list of expiry times, which labs
# overwrite for each other, is cut short. Its storage can still be served as an ordinary registry.
_SERVE_CACHE = f"""\
rm -f {_STORAGE}/scheduler-state.json
{_SERVE}\
echo "the cache did not start: serving only the images that it has, until it is restarted" >&2
unset REGISTRY_PROXY_REMOTEURL REGISTRY_PROXY_USERNAME REGISTRY_PROXY_PASSWORD
REGISTRY_STORAGE_MAINTENANCE='{{readonly: {{enabled: true}}}}' registry serve /tmp/config.yml & wait $!
"""


class CacheVolume(Volume):
    """The mount of a pull-through registry cache's volume, which labs share and no lab owns."""

    engine_name: str


class LocalRegistry(Frozen):
    """The addresses of the lab's own image registry.

    Attributes:
        port: The registry's port on the host's loopback address.
        address: The registry's HOST:PORT on the lab network.
    """

    port: int
    address: str

    def route(self, reference: str) -> RegistryRoute:
        """Return the two names of an image in this registry: one to push to, and one for nodes to pull.

        The repository path starts with the image's original registry, so that images with the same path in
        two registries do not collide.
        """
        host, _, path = qualify(reference).partition("/")
        name = f"{_repository(host)}/{path}"
        return RegistryRoute(f"127.0.0.1:{self.port}/{name}", f"{self.address}/{name}")

    @property
    def discovery(self) -> str:
        """The value of `localRegistryHosting.v1` (KEP-1755), which tells tools the registry's address."""
        return f'host: "localhost:{self.port}"\nhostFromClusterNetwork: "{self.address}"\n'


def with_registry_services(spec: Environment, runtime: str) -> Environment:
    """Return the spec with a service added for the lab's local image registry and each pull-through cache.

    The embedded runtime pulls no images, and gets none.
    """
    if (registry := spec.spec.registry) is None or not traits_of(runtime).runs_images:
        return spec
    added = [_local_service(registry)] if registry.local else []
    added += [_cache_service(registry, cache) for cache in registry.caches]
    services = (*spec.spec.services, *added)
    return spec.model_copy(update={"spec": spec.spec.model_copy(update={"services": services})})


def local_registry(spec: Environment, allocation: Allocation) -> LocalRegistry | None:
    if (registry := spec.spec.registry) is None or not registry.local:
        return None
    (published,) = port_bindings(_local_service(registry), allocation.ports)
    return LocalRegistry(published.host, _address(LOCAL, allocation))


def node_hosts(spec: Environment, cluster: str, allocation: Allocation) -> dict[str, str]:
    """Return containerd's hosts.toml for a cluster's nodes, keyed by the registry that each file mirrors.

    A node tries the lab's local registry first, if the lab builds images under that registry's name. It then
    tries that registry's pull-through cache, if any, and last the registry itself.
    """
    entries: dict[str, list[str]] = {}
    if local := local_registry(spec, allocation):
        for name in ("localhost", "127.0.0.1"):
            entries[f"{name}:{local.port}"] = [_host_entry(local.address)]
        built = (image for image in spec.spec.images if image.build and image.is_loaded_into(cluster))
        for host in (qualify(image.name).partition("/")[0] for image in built):
            entry = _host_entry(f"{local.address}/v2/{_repository(host)}") + "override_path = true\n"
            if entry not in entries.setdefault(host, []):
                entries[host].insert(0, entry)
    for cache in spec.spec.registry.caches if spec.spec.registry else ():
        entries.setdefault(cache.host, []).append(_host_entry(_address(cache.service, allocation)))
    return {host: "".join(tables) for host, tables in entries.items()}


def cached_host(volume: str) -> str:
    """Return the registry host, such as `docker.io`, from the name of a pull-through cache's volume."""
    return volume.removeprefix(CACHE_VOLUMES).rpartition(".")[0].replace("_", ":")


def _cache_volume(cache: Cache) -> str:
    """Return the name of a pull-through cache's volume.

    A cache serves without a login, so only labs with the same upstream and user name share one.
    """
    source = hashlib.sha256(f"{cache.upstream} {cache.username}".encode()).hexdigest()[:12]
    return f"{CACHE_VOLUMES}{cache.host.replace(':', '_')}.{source}"


def _local_service(registry: Registry) -> Service:
    port = {"bindAddress": "127.0.0.1", "host": registry.port, "container": _PORT}
    return _service(LOCAL, registry, _SERVE, {}, ports=[port])


def _cache_service(registry: Registry, cache: Cache) -> Service:
    settings = {"REMOTEURL": cache.upstream, "USERNAME": cache.username, "PASSWORD": cache.password}
    # Distribution parses these as YAML, and Forge would render a template in them.
    env = {
        f"REGISTRY_PROXY_{name}": json.dumps(value, ensure_ascii=False).replace("{", r"\x7b")
        for name, value in settings.items()
        if value
    }
    volume = CacheVolume.model_construct(target=_STORAGE, engine_name=_cache_volume(cache))
    return _service(cache.service, registry, _SERVE_CACHE, env).model_copy(update={"volumes": (volume,)})


def _service(name: str, registry: Registry, script: str, env: dict[str, str], **fields: Any) -> Service:
    # A cache waits 30 s for an upstream that drops packets.
    check = {"type": "http", "port": _PORT, "path": "/v2/", "interval": "250ms", "startPeriod": "90s"}
    common = {"image": registry.image, "network": "environment", "restart": "unless-stopped"}
    service = Service.model_validate({"name": LOCAL, "healthCheck": check, **common, **fields})
    # Version 3 of the registry exports OpenTelemetry traces by default, even if no collector is running.
    env = {"OTEL_TRACES_EXPORTER": "none", **env}
    return service.model_copy(update={"name": name, "entrypoint": ("sh", "-c", script), "env": env})


def _address(service: str, allocation: Allocation) -> str:
    return f"{allocation.addresses.get(service)}:{_PORT}"


def _repository(host: str) -> str:
    return host.lower().replace(":", "_")


def _host_entry(address: str) -> str:
    return f'[host."http://{address}"]\ncapabilities = ["pull", "resolve"]\n'
