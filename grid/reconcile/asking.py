"""The client for `grid-operator explain`.

Only the leader has rankings, so the client finds its Pod through the Lease.
"""

from __future__ import annotations

from dataclasses import dataclass

import aiohttp

from grid.kube.port import LEASE, POD, Kube, KubeFault

LEASE_NAME = "grid-operator"
_ADMIN_PORT = 9090
_TIMEOUT_S = 10.0


class NotAnswered(Exception):
    """The leader could not be found or queried. The message is shown to the user."""


class NotExplained(NotAnswered):
    """The operator responded to an explain request with an error."""


@dataclass(frozen=True, slots=True)
class Question:
    """The gateway to explain. An empty `model` selects all models."""

    network: str
    gateway: str
    model: str = ""


async def ask(url: str, question: Question) -> str:
    """POST to /explain at the admin *url* and return the text. Raises ExplainError."""
    asked = {"network": question.network, "gateway": question.gateway, "model": question.model}
    try:
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(_TIMEOUT_S)) as http:
            answer = await http.post(f"{url.rstrip('/')}/explain", json=asked)
            text = await answer.text()
    except (aiohttp.ClientError, TimeoutError, ValueError) as fault:
        raise NotAnswered(f"cannot reach {url}: {str(fault) or type(fault).__name__}") from None
    if answer.status != 200:
        raise NotExplained(text.strip() or f"{url} returned HTTP {answer.status}")
    return text


async def leader(kube: Kube, namespace: str) -> str:
    """Return the leader's admin URL. Raises ExplainError."""
    try:
        lease = await kube.get(LEASE, LEASE_NAME, namespace)
        holder = str(lease.get("spec", {}).get("holderIdentity") or "")
        pod_name = holder.rpartition("-")[0]
        if not pod_name:
            raise NotAnswered(f"no operator holds the leader Lease in {namespace}")
        pod = await kube.get(POD, pod_name, namespace)
    except KubeFault as fault:
        raise NotAnswered(
            f"cannot find the leader in {namespace}: {fault}; pass its address with --url"
        ) from None
    address = str(pod.get("status", {}).get("podIP") or "")
    if not address:
        raise NotAnswered(f"the leader Pod {pod_name} has no IP address yet")
    return f"http://{f'[{address}]' if ':' in address else address}:{_port(pod)}"


def _port(pod: dict[str, object]) -> int:
    spec = pod.get("spec")
    containers = spec.get("containers", []) if isinstance(spec, dict) else []
    for container in containers:
        for port in container.get("ports") or ():
            if port.get("name") == "admin":
                return int(port["containerPort"])
    return _ADMIN_PORT
