"""Names, endpoints and metrics that environments/grid-fleet adds to the grid-edge lab."""

from dataclasses import replace
from typing import Any
from urllib.parse import urlencode

from prometheus_client.parser import text_string_to_metric_families

from e2e.lab.grid_lab import ADMIN_PORT, EU, US, ChatClient, GridLab, LabUnavailable
from e2e.lab.http_client import Endpoint, HttpConnection, HttpResponse

EDGES = (US, EU)
TRAFFIC_MANAGER, STORE, PROMETHEUS = "grid-traffic-manager", "grid-store", "grid-prometheus"
METERED = "metered"
"""The tenant with a small request quota."""
CLIENT_TIMEOUT_S = 20.0
_MANAGER_PORT, _PROMETHEUS_PORT = 8404, 9090


def is_fleet(lab: GridLab) -> bool:
    return TRAFFIC_MANAGER in lab.publishers


def edge_service(edge: str) -> str:
    return f"grid-edge-{edge}"


def client(lab: GridLab) -> ChatClient:
    """Return a client that connects through the traffic manager."""
    endpoint = replace(lab.public(), port=lab.ports[TRAFFIC_MANAGER])
    return ChatClient(HttpConnection(endpoint, CLIENT_TIMEOUT_S), lab.api_key())


def metered_key(lab: GridLab) -> str:
    return lab.api.secret(f"{METERED}-api-key").decode().strip()


def set_draining(lab: GridLab, edge: str, *, draining: bool) -> None:
    """Start or stop draining an edge, which is not ready while it drains. Raises LabUnavailable."""
    _request(lab, edge_service(edge), ADMIN_PORT, "/drain", "POST" if draining else "DELETE")


def in_rotation(lab: GridLab) -> set[str]:
    """Return the edges to which the traffic manager (HAProxy) sends new connections.

    Raises LabUnavailable.
    """
    page = _request(lab, TRAFFIC_MANAGER, _MANAGER_PORT, "/metrics?scope=server")
    states = _samples(page, "haproxy_server_status")
    return {labels["server"] for labels, value in states if value and labels["state"] == "UP"}


def edge_logs(lab: GridLab, since_s: int = 60) -> dict[str, list[dict[str, Any]]]:
    """Return each edge's recent JSON log records."""
    found = lab.logs([edge_service(edge) for edge in EDGES], since_s)
    return {edge: found[edge_service(edge)] for edge in EDGES}


def edge_metric(lab: GridLab, edge: str, name: str) -> float:
    """Return the sum of a metric's series on an edge's `/metrics` page. Raises LabUnavailable."""
    page = _request(lab, edge_service(edge), ADMIN_PORT, "/metrics")
    return sum(value for _, value in _samples(page, name))


def edge_config(lab: GridLab, edge: str) -> Any:
    """Return the configuration that an edge runs, from its `/config` page. Raises LabUnavailable."""
    return _request(lab, edge_service(edge), ADMIN_PORT, "/config").json()


def prometheus(lab: GridLab, endpoint: str, **parameters: str | float) -> Any:
    """Call Prometheus's HTTP API and return its `data`. Raises LabUnavailable."""
    path = f"/api/v1/{endpoint}?{urlencode(parameters)}"
    return _request(lab, PROMETHEUS, _PROMETHEUS_PORT, path).json()["data"]


def query(lab: GridLab, expression: str) -> list[dict[str, Any]]:
    """Run an instant PromQL query on the lab's Prometheus, and return the resulting series."""
    return list(prometheus(lab, "query", query=expression)["result"])


def query_range(lab: GridLab, expression: str, start: float, end: float) -> list[dict[str, Any]]:
    """Run a PromQL range query between two Unix times, and return the resulting series.

    The step gives about 500 points, and is at least one second.
    """
    step = max(1, round((end - start) / 500))
    return list(prometheus(lab, "query_range", query=expression, start=start, end=end, step=step)["result"])


def _samples(page: HttpResponse, name: str) -> list[tuple[dict[str, str], float]]:
    lines = "\n".join(line for line in page.body.decode().splitlines() if line.startswith(name))
    families = text_string_to_metric_families(lines)
    return [(s.labels, s.value) for family in families for s in family.samples if s.name == name]


def _request(lab: GridLab, service: str, port: int, path: str, method: str = "GET") -> HttpResponse:
    address = lab.addresses[service]
    response = lab.send_inside(Endpoint(address, port, address, None), method, path)
    if not 200 <= response.status < 300:
        why = response.error or f"{response.status} {response.body[:200]!r}"
        raise LabUnavailable(f"{service} does not answer {method} {path.partition('?')[0]}: {why}")
    return response
