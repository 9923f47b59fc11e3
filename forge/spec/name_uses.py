"""Find where a service or pod in forge.yaml uses the name of a service as a host name."""

import re
from collections.abc import Iterable, Iterator

from forge.spec.model import Environment
from forge.spec.services import Service
from praxis_frozen import Frozen

_HOST_AND_PORT = re.compile(r"(?<![\w./-])([a-z][a-z0-9.-]*):[0-9]{2,5}(?![\w.])")
_HOST_IN_URL = re.compile(r"://(?:[^/@\s]*@)?([\w.-]+)")
_HOST_VARIABLE = re.compile(r"HOST|ADDR|SERVER|ENDPOINT|PEER", re.IGNORECASE)
_WORD = re.compile(r"(?<![\w./-])[\w.-]+")


class NameUse(Frozen):
    """A place in forge.yaml where one program uses another's name as a host.

    Attributes:
        user: The program that uses the name, such as `service web`.
        client: That program's service, or None for a pod.
        server: The service that the name belongs to, or None for a cluster's Service.
    """

    name: str
    user: str
    client: Service | None
    server: Service | None


def named_hosts(service: Service) -> set[str]:
    """Return the host names that a service appears to connect to, judged by its command and environment.

    These are the hosts in URLs and `host:port` pairs, the values of variables with names like `DB_HOST`, and
    dependencies whose name is a whole argument or value. Names in the service's `extraHosts` are left out.
    """
    texts = _texts(service)
    hosts = {value for name, value in service.env.items() if _HOST_VARIABLE.search(name)}
    hosts.update(dependency.name for dependency in service.depends_on if dependency.name in texts)
    return (hosts | _hosts_in(texts)) - {entry.partition(":")[0] for entry in service.extra_hosts or ()}


def name_uses(environment: Environment) -> Iterator[NameUse]:
    """Yield each place where a service or a `deployment` step may use a service's name as a host name.

    The name may be that of a lab service or of a Kubernetes Service. In a service's command, environment and
    health check, another service's name counts wherever it is a word, as in `-h cache`. Of a `deployment`
    step, only the URLs and `host:port` pairs in `args` count.
    """
    servers = {}
    for service in environment.spec.services:
        for name in (service.name, service.hostname or service.name, *(service.aliases or ())):
            servers[name] = service
    for client in environment.spec.services:
        check = client.health_check.command if client.health_check else ()
        hosts = named_hosts(client) | _hosts_in(check)
        for name in sorted(_words([*_texts(client), *check]) & servers.keys()):
            if servers[name] is not client or name in hosts:
                yield NameUse(name, f"service {client.name}", client, servers[name])
    yield from _uses_in_pods(environment, servers)


def _uses_in_pods(environment: Environment, servers: dict[str, Service]) -> Iterator[NameUse]:
    steps = []
    for stack in environment.spec.stacks.values():
        steps += [dict(step) for step in stack.steps]
    cluster_names = set()
    for step in steps:
        if step["type"] == "service":
            cluster_names |= {step["name"], f"{step['name']}.{step['namespace'] or 'default'}"}
    for step in steps:
        for name in sorted(_hosts_in(step["args"])) if step["type"] == "deployment" else ():
            if name in cluster_names or name.endswith((".svc", ".svc.cluster.local")):
                yield NameUse(name, f"deployment {step['name']}", None, None)
            elif name in servers:
                yield NameUse(name, f"deployment {step['name']}", None, servers[name])


def _texts(service: Service) -> set[str]:
    return {*service.arguments, *(service.entrypoint or ()), *service.env.values()}


def _hosts_in(texts: Iterable[str]) -> set[str]:
    hosts: set[str] = set()
    for text in texts:
        hosts.update(_HOST_AND_PORT.findall(text), _HOST_IN_URL.findall(text))
    return hosts


def _words(texts: Iterable[str]) -> set[str]:
    return set(_WORD.findall(" ".join(texts).replace("://", " ")))
