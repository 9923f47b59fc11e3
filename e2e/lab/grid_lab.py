"""Names, endpoints, status and logs of the lab in environments/grid-edge/forge.yaml."""

import fcntl
import json
import os
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any
from urllib.parse import quote

from e2e.lab.forge_cli import ForgeCli
from e2e.lab.http_client import Endpoint, HttpConnection, HttpResponse, send
from e2e.lab.kube import APPS, CORE, ClusterClient
from e2e.lab.relay import RequestRelay
from forge.api import Lab, open_lab
from forge.errors import ForgeError
from grid.contract.overlay import Overlay
from grid.contract.parse import parse
from grid.contract.status import GatewayStatus, read_status

PUBLIC_NAME = "api.grid.test"
MODEL = "shared-model"
NETWORK = "production"
CONTROL = "edge-control"
EAST, WEST = "provider-east", "provider-west"
CANDIDATES = 3
"""The number of providers of the lab's model: two in provider-east and one in provider-west."""
CLUSTERS = (EAST, WEST, CONTROL)
US, EU = "us-east", "eu-west"
EDGE, SYNC = f"grid-edge-{US}", f"grid-overlay-sync-{US}"
EAST_A, EAST_B, WEST_CLUSTER = f"gateway-{EAST}-a", f"gateway-{EAST}-b", f"gateway-{WEST}"
EAST_CLUSTERS = (EAST_A, EAST_B)
SIM_A, SIM_B = f"{EAST}/grid-system/deployment/sim-a", f"{EAST}/grid-system/deployment/sim-b"
UPSTREAM_OF = {SIM_A: EAST_A, SIM_B: EAST_B}
"""Maps each simulator Deployment in provider-east to the edge's upstream cluster that leads to it."""
SIM_WEST = f"{WEST}/grid-system/deployment/sim"
CLUSTERS_BEHIND: Mapping[str, tuple[str, ...]] = {
    SIM_A: (EAST_A,),
    SIM_B: (EAST_B,),
    SIM_WEST: (WEST_CLUSTER,),
    EAST: EAST_CLUSTERS,
    WEST: (WEST_CLUSTER,),
}
"""Maps each simulator or provider site that a fault can hit to the edge's upstream clusters for it."""
ADMIN_PORT = 9901
SYNC_PORT = 9902
GATEWAY_PORT = 8443
_RELAY_SERVICE = f"grid-overlay-sync-{EU}"
"""The service whose container relays requests into the lab. No scenario stops it."""
EVIDENCE_MARK = "e2e"
"""The name under which Forge records the services' processes, to detect restarts later."""


class LabUnavailable(Exception):
    """The lab, or a part that the scenario needs, is missing, unreachable or in use."""


@dataclass
class GridLab:
    """Access to a running lab. The public fields are Forge's flags, from --config to --delete-data."""

    config: Path
    runtime: str | None = None
    name: str | None = None
    inputs: tuple[str, ...] = ()
    deletes_data: bool = False
    _relay: RequestRelay | None = None
    _lock: threading.Lock = field(default_factory=threading.Lock)

    @cached_property
    def api(self) -> Lab:
        """The `forge.api` handle of the lab, opened on first use. Raises LabUnavailable."""
        if malformed := [one for one in self.inputs if "=" not in one and not one.endswith("-")]:
            raise LabUnavailable(f"--set {malformed[0]}: write INPUT=VALUE")
        settings = (setting.partition("=") for setting in self.inputs)
        inputs = dict((name, value) if sign else (name[:-1], None) for name, sign, value in settings)
        return open_lab(self.config, name=self.name, runtime=self.runtime, inputs=inputs)

    @property
    def forge(self) -> ForgeCli:
        return ForgeCli(self.api.command(*(f"--set={value}" for value in self.inputs)))

    @property
    def state(self) -> Path:
        return self.api.state_dir

    @contextmanager
    def lock(self) -> Iterator[None]:
        """Lock the lab against other grid-e2e runs, whose faults would corrupt the results.

        The lock is on forge.yaml itself or, for a lab that was selected with `--name`, on an empty temporary
        file. Raises LabUnavailable if another run holds it.
        """
        try:
            named = Path(
                tempfile.gettempdir(), f"grid-e2e-{os.getuid()}-{quote(self.name or '', safe='')}.lock"
            )
            file = named.open("ab") if self.name else self.config.open("rb")
        except OSError as error:
            raise LabUnavailable(f"cannot open {error.filename}: {error.strerror}") from error
        with file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError as error:
                raise LabUnavailable(
                    f"another grid-e2e is using {self.config}; wait for it to finish"
                ) from error
            yield

    def kube(self, cluster: str) -> ClusterClient:
        """Return a Kubernetes client for one of the lab's clusters. Raises LabUnavailable."""
        try:
            return ClusterClient(cluster, self.api.kube(cluster))
        except ForgeError as error:
            raise LabUnavailable(f"cluster {cluster} is not up: {error}") from error

    def certificate(self, name: str) -> Path:
        return self.state / "runtime" / "certs" / name

    def ca_pem(self, authority: str) -> str:
        return (self.certificate(authority) / "ca.crt").read_text(encoding="utf-8")

    def client_pem(self, leaf: str) -> str:
        return "\n".join(
            (self.certificate(leaf) / name).read_text("utf-8") for name in ("tls.crt", "tls.key")
        )

    def api_key(self) -> str:
        return self.api.secret("demo-api-key").decode().strip()

    def public(self, edge: str = US) -> Endpoint:
        """Return the HTTPS endpoint on this machine's 127.0.0.1 at which clients reach an edge."""
        ca = self.ca_pem("public-ca")
        return Endpoint("127.0.0.1", self.ports[f"grid-edge-{edge}"], PUBLIC_NAME, ca)

    def client(self, edge: str = US, timeout_s: float = 10.0) -> ChatClient:
        return ChatClient(HttpConnection(self.public(edge), timeout_s), self.api_key())

    @cached_property
    def ports(self) -> Mapping[str, int]:
        """Service name -> its first host port in the running lab."""
        return {name: self.api.address(name).port for name in self.publishers}

    @cached_property
    def publishers(self) -> set[str]:
        """The services that publish a port in forge.yaml. Raises ForgeError."""
        return {service.name for service in self.api.spec().services if service.ports}

    @property
    def addresses(self) -> Mapping[str, str]:
        """Service name -> its address on the lab network."""
        with self._lock:  # several threads ask at a scenario's start, and each status takes a second
            return self._addresses

    @cached_property
    def _addresses(self) -> Mapping[str, str]:
        rows = self.api.status().rows
        return {row.key.name: str(row.live.address) for row in rows if row.key.kind == "service" and row.live}

    @cached_property
    def is_embedded(self) -> bool:
        return self.api.runtime == "embedded"

    def send_inside(
        self, endpoint: Endpoint, method: str, path: str, body: str = "", timeout_s: float = 5.0
    ) -> HttpResponse:
        """Send one request to an address on the lab network.

        It is relayed through a lab container, except on the embedded runtime, where it is sent directly.
        """
        if self.is_embedded:
            return send(endpoint, method, path, body, timeout_s)
        with self._lock:
            if self._relay is not None and self._relay.has_exited:
                self._relay.close()
                self._relay = None
            python = self.api.command("service", "exec", _RELAY_SERVICE, "--", "python3")
            relay = self._relay = self._relay or RequestRelay(python)
        return relay.send(endpoint, method, path, body, timeout_s)

    def admin(self, edge: str, path: str) -> HttpResponse:
        """GET a path from an edge's admin port."""
        address = self.addresses[f"grid-edge-{edge}"]
        return self.send_inside(Endpoint(address, ADMIN_PORT, address, None), "GET", path, timeout_s=3.0)

    def edge_status(self, edge: str = US) -> GatewayStatus:
        response = self.admin(edge, "/status")
        if response.error:
            raise LabUnavailable(f"edge-{edge} does not report its status: {response.error}")
        return read_status(response.body)

    def sync_status(self, edge: str = US) -> Any:
        address = self.addresses[f"grid-overlay-sync-{edge}"]
        response = self.send_inside(
            Endpoint(address, SYNC_PORT, address, None), "GET", "/status", timeout_s=3.0
        )
        if response.status != 200:
            raise LabUnavailable(
                f"overlay-sync does not report its status: {response.status or response.error}"
            )
        return response.json()

    def overlay_file(self, edge: str = US) -> Path:
        return self.state / "runtime" / f"edge-{edge}" / "overlay" / "grid-config.json"

    def overlay_path(self, edge: str = US) -> str:
        """Return the API path of an edge's overlay ConfigMap in edge-control."""
        return f"{CORE}/configmaps/grid-overlay-{NETWORK}-edge-{edge}"

    def read_overlay(self, edge: str = US) -> Overlay:
        """Read the operator's latest overlay from its ConfigMap. Raises LabUnavailable."""
        found = self.kube(CONTROL).get(self.overlay_path(edge))
        if found is None:
            raise LabUnavailable(f"there is no overlay for edge-{edge} yet")
        return parse(found["data"]["grid-config.json"].encode())

    def workload(self, cluster: str, kind: str, name: str) -> dict[str, Any]:
        """Return a workload's image, `restartedAt` annotation and revision, to detect a rollout or restart.

        Raises LabUnavailable.
        """
        found = self.kube(cluster).get(f"{APPS}/{kind}s/{name}")
        if found is None:
            raise LabUnavailable(f"there is no {kind} {name} in {cluster}")
        template = found["spec"]["template"]["metadata"].get("annotations") or {}
        return {
            "image": found["spec"]["template"]["spec"]["containers"][0]["image"],
            "restartedAt": template.get("kubectl.kubernetes.io/restartedAt"),
            "revision": (found["metadata"].get("annotations") or {}).get("deployment.kubernetes.io/revision"),
        }

    def log(self, service: str, since_s: int = 60) -> list[dict[str, Any]]:
        """Return a service's recent JSON log records."""
        return self.logs([service], since_s)[service]

    def logs(self, services: Sequence[str], since_s: int = 60) -> dict[str, list[dict[str, Any]]]:
        """Return the recent JSON log records of each service."""
        lines = self.api.logs(*services, since=since_s)
        return {name: _json_lines(line.text for line in lines if line.service == name) for name in services}

    def pod_log(self, cluster: str, selector: str, since_s: int = 60) -> list[dict[str, Any]]:
        """Return the recent JSON log records of the selected pods."""
        kube = self.kube(cluster)
        pods = kube.pods(selector)
        return _json_lines(
            line for pod in pods for line in kube.log(pod["metadata"]["name"], since_s=since_s)
        )

    def close(self) -> None:
        if "api" in vars(self):  # it may have failed to open
            self.api.close()
        if self._relay is not None:
            self._relay.close()


@dataclass
class ChatClient:
    """A tenant's client for the public API. Not thread-safe."""

    connection: HttpConnection
    key: str

    def chat(
        self,
        model: str = MODEL,
        *,
        session: str | None = None,
        headers: Mapping[str, str] | None = None,
        stream: bool = False,
        prompt: str = "hello",
        key: str | None = None,
    ) -> HttpResponse:
        """Request one chat completion."""
        body = {"model": model, "messages": [{"role": "user", "content": prompt}], "stream": stream}
        sent = {
            "Content-Type": "application/json",
            "Authorization": f"Bearer {self.key if key is None else key}".strip(),
            **({"X-Praxis-Session-ID": session} if session is not None else {}),
            **(headers or {}),
        }
        return self.connection.send("POST", "/v1/chat/completions", json.dumps(body).encode(), sent)


def _json_lines(lines: Any) -> list[dict[str, Any]]:
    found = []
    for line in lines:
        if line.startswith("{"):
            try:
                found.append(json.loads(line))
            except ValueError:
                continue
    return found
