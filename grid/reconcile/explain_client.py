"""The client for `grid-operator explain`.

Only the leader has rankings, so the client finds its Pod through the Lease.
"""

import aiohttp

from grid.contract.names import OPERATOR_LEASE
from grid.kube.api import LEASE, POD, KubeApi, KubeError
from praxis_frozen import Frozen

LEASE_NAME = OPERATOR_LEASE
_ADMIN_PORT = 9090
_TIMEOUT_S = 10.0


class ExplainError(Exception):
    """The leader could not be found or queried. The message is shown to the user."""


class ExplainRejected(ExplainError):
    """The operator responded to an explain request with an error."""


class ExplainRequest(Frozen):
    """The gateway to explain. An empty `model` selects all models."""

    network: str
    gateway: str
    model: str = ""


async def request_explanation(url: str, request: ExplainRequest) -> str:
    """POST to /explain at the admin *url* and return the text. Raises ExplainError."""
    body = {"network": request.network, "gateway": request.gateway, "model": request.model}
    try:
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(_TIMEOUT_S)) as http:
            response = await http.post(f"{url.rstrip('/')}/explain", json=body)
            text = await response.text()
    except (aiohttp.ClientError, TimeoutError, ValueError) as error:
        raise ExplainError(f"cannot reach {url}: {str(error) or type(error).__name__}") from None
    if response.status == 403:
        raise ExplainRejected(f"{text.strip()}: run this in the Pod that holds the Lease {LEASE_NAME}")
    if response.status != 200:
        raise ExplainRejected(text.strip() or f"{url} returned HTTP {response.status}")
    return text


async def find_leader_url(kube: KubeApi, namespace: str) -> str:
    """Return the leader's admin URL. Raises ExplainError."""
    try:
        lease = await kube.get(LEASE, LEASE_NAME, namespace)
        holder = str(lease.get("spec", {}).get("holderIdentity") or "")
        pod_name = holder.rpartition("-")[0]
        if not pod_name:
            raise ExplainError(f"no operator holds the leader Lease in {namespace}")
        pod = await kube.get(POD, pod_name, namespace)
    except KubeError as error:
        raise ExplainError(
            f"cannot find the leader in {namespace}: {error}; pass its address with --url"
        ) from None
    address = str(pod.get("status", {}).get("podIP") or "")
    if not address:
        raise ExplainError(f"the leader Pod {pod_name} has no IP address yet")
    return f"http://{f'[{address}]' if ':' in address else address}:{_port(pod)}"


def _port(pod: dict[str, object]) -> int:
    spec = pod.get("spec")
    containers = spec.get("containers", []) if isinstance(spec, dict) else []
    for container in containers:
        for port in container.get("ports") or ():
            if port.get("name") == "admin":
                return int(port["containerPort"])
    return _ADMIN_PORT
