"""Find the ready pods behind a URL that names a Kubernetes Service.

Scrapes may carry credentials. So a name counts as a Service only if it resolves to that Service, and pod
addresses, which are soon reused, are never cached.
"""

import asyncio
import re
import socket
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import urlsplit

from grid.kube.api import ENDPOINT_SLICE, SERVICE, Document, KubeApi, KubeError
from praxis_frozen import Frozen

MAX_REPLICAS: Final = 256
# How long a URL without several known replicas is not looked up again.
RECHECK_S: Final = 30.0
_TIMEOUT_S: Final = 2.0
_SERVICE_NAME = re.compile(r"([a-z][-a-z0-9]*)(?:\.([-a-z0-9]+)(?:\.svc(?:\..*)?)?)?")


class Replicas(Frozen):
    """The replicas to scrape for a provider, as `ip:port`.

    Without any, the provider's URL itself is scraped. `note` is a remark for the provider's status.
    """

    addresses: tuple[str, ...] = ()
    note: str = ""


@dataclass(slots=True)
class ReplicaFinder:
    """Finds the ready pods behind a URL that names a Kubernetes Service, if there are at least two.

    `namespace` is the operator's, in which a bare Service name resolves.
    """

    kube: KubeApi
    namespace: str
    now: Callable[[], float]
    _single: dict[str, tuple[float, Replicas]] = field(default_factory=dict)

    async def find(self, url: str) -> Replicas:
        until, known = self._single.get(url, (0.0, None))
        if known is not None and self.now() < until:
            return known
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                addresses = await self._addresses(url)
        except KubeError as error:
            why = "each scrape reads one replica: the operator may not read the Service or its EndpointSlices"
            found = Replicas(note=why if error.is_forbidden else "")
        except OSError, ValueError:
            found = Replicas()
        else:
            if len(addresses) > 1:
                why = f"only {MAX_REPLICAS} replicas are read" if len(addresses) > MAX_REPLICAS else ""
                return Replicas(tuple(addresses[:MAX_REPLICAS]), why)
            found = Replicas()
        self._single[url] = (self.now() + RECHECK_S, found)
        return found

    def forget(self, url: str) -> None:
        self._single.pop(url, None)

    async def _addresses(self, url: str) -> list[str]:
        parts = urlsplit(url)
        if (named := service_name(parts.hostname or "", self.namespace)) is None:
            return []
        (namespace, name), port = named, parts.port or (443 if parts.scheme == "https" else 80)
        answers = await asyncio.get_running_loop().getaddrinfo(parts.hostname, port, type=socket.SOCK_STREAM)
        service = await self.kube.get(SERVICE, name, namespace)
        slices = await self.kube.list(ENDPOINT_SLICE, namespace, {"kubernetes.io/service-name": name})
        return ready_addresses(service, slices.items, port, {str(answer[4][0]) for answer in answers})


def service_name(host: str, own_namespace: str) -> tuple[str, str] | None:
    """Return the (namespace, name) of the Kubernetes Service that *host* would name, judging by its form.

    Accepts `NAME`, `NAME.NAMESPACE` and `NAME.NAMESPACE.svc[.DOMAIN]`, and returns None for any other host.
    """
    found = _SERVICE_NAME.fullmatch(host)
    return (found[2] or own_namespace, found[1]) if found else None


def ready_addresses(
    service: Document, slices: Iterable[Document], port: int, resolved: Collection[str]
) -> list[str]:
    """Return the `ip:port` of each ready pod behind a Service's *port*, in one IP family.

    *resolved* are the addresses that the URL's host name resolves to, which must belong to the Service.
    """
    spec = service.get("spec", {})
    is_headless = spec.get("clusterIP") == "None"
    virtual = [ip for ip in spec.get("clusterIPs") or [spec.get("clusterIP")] if ip in resolved]
    names = {
        each.get("name") or ""
        for each in spec.get("ports") or ()
        if each["port"] == port and each.get("protocol", "TCP") == "TCP"
    }
    found: dict[str, set[str]] = {"IPv4": set(), "IPv6": set()}
    for each in slices:
        targets = [one.get("port") for one in each.get("ports") or () if (one.get("name") or "") in names]
        target, family = port if is_headless else next(iter(targets), None), each["addressType"]
        if target is None or family not in found:
            continue
        for endpoint in each.get("endpoints") or ():
            ip = endpoint["addresses"][0]
            is_reached = ip in resolved if is_headless else any((":" in v) == (":" in ip) for v in virtual)
            if is_reached and endpoint.get("conditions", {}).get("ready") is not False:
                found[family].add(f"[{ip}]:{target}" if ":" in ip else f"{ip}:{target}")
    largest = max(found.values(), key=len)
    return sorted(largest)
