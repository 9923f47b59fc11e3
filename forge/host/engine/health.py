"""Health checks for containers, whether or not this machine can reach their addresses.

TCP and HTTP checks use the first path that exists:

1. the container's address, if this machine is on its bridge (a local engine on Linux)
2. a published port; `port_to_publish` adds one where the bridge is out of reach (Docker Desktop, rootless)
3. bash, python3 or nc inside the container (a remote engine, or a check added to a running service)
"""

import math
import socket
import sys
from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_address, ip_network

from forge.errors import OperationFailed
from forge.host.engine.client import Engine
from forge.host.engine.models import ContainerInfo
from forge.host.system import probe as probes
from forge.plan.resources import HealthCheck, NetworkMode, ProbeType, ServiceResource
from forge.plan.values import Observed
from forge.probes.exemption import bind_to_probe_port
from forge.probes.result import ProbeResult

_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 - looked up, not bound
_DISCARD_PORT = 9
_CLIENT_START_S = 0.5
"""Seconds added to the timeout of a health check that runs in a container, for `docker exec` to start."""

_NO_PROGRAM = (126, 127)

# Each takes an address, a port, a timeout and a request (empty for TCP), and prints the status line. Interim
# responses, such as `103 Early Hints`, are skipped up to the empty line that ends them.
_PYTHON = """
import socket, sys
_, address, port, timeout, request = sys.argv
peer = socket.create_connection((address, int(port)), float(timeout))
if request:
    peer.sendall(request.encode())
    response = peer.makefile("rb")
    line = response.readline(1024)
    while line[8:12] in (b" 100", b" 102", b" 103"):
        while response.readline(65536).strip():
            pass
        line = response.readline(1024)
    sys.stdout.buffer.write(line)
"""
_STATUS_LINE = """
status_line() {
  while read -r "$@" line; do
    case $line in HTTP/1.?" 10"[023]*) ;; *) break ;; esac
    while read -r "$@" line && [ ${#line} -gt 1 ]; do :; done
  done
  printf %s "$line"
}
"""
_BASH = """
exec 3<>"/dev/tcp/$1/$2" || exit 1
[ -z "$4" ] || { printf %s "$4" >&3; status_line -t "$3" <&3; }
"""
_NC = """
command -v nc >/dev/null || exit 127
[ -n "$4" ] || { nc -z -w "$3" "$1" "$2" 2>/dev/null || nc -w "$3" "$1" "$2"; exit; }  # some lack -z
printf %s "$4" | nc -w "$3" "$1" "$2" | status_line
"""
_IN_CONTAINER = (
    ("bash", "-c", _STATUS_LINE + _BASH, "probe"),
    ("python3", "-ISc", _PYTHON),
    ("sh", "-c", _STATUS_LINE + _NC, "probe"),
)


def probe(
    engine: Engine,
    observed: Observed,
    service: ServiceResource,
    check: HealthCheck,
    known: ContainerInfo | None = None,
    needs_probe_port: Callable[[str], bool] = lambda _: False,
) -> ProbeResult:
    """Run a service's health check once, and return the result.

    Args:
        known: The container, if it was inspected a moment ago.
        needs_probe_port: Returns whether the check of the container with a given name must come from a
            reserved port, by which a network fault or a watch of calls recognizes it.
    """
    try:
        check = with_image_check(engine, observed, check)
        if check.type is ProbeType.IMAGE:
            return ProbeResult(ok=False, detail="the image has no HEALTHCHECK")
        if check.type is ProbeType.EXEC:
            ended = engine.run_check(observed.id, check.command, check.timeout_s + _CLIENT_START_S)
            if ended.code is None:
                return probes.timeout_result(check.timeout_s)
            return ProbeResult(ok=ended.code == 0, detail=f"exit code {ended.code}", output=ended.text)
        container = known or engine.container(observed.id)
        if container is None or not container.is_up:
            return ProbeResult(ok=False, detail="the container is not running")
        return _probe_port(
            engine, container, service, check, from_probe_port=needs_probe_port(container.name)
        )
    except OperationFailed as error:
        return ProbeResult(ok=False, detail=error.why)


def with_image_check(engine: Engine, observed: Observed, check: HealthCheck) -> HealthCheck:
    """Convert a health check of type IMAGE to an exec check that runs the image's HEALTHCHECK command.

    Any other check, or one whose image has no HEALTHCHECK, is returned unchanged. Forge runs the command
    itself, because Docker's first result may take 30 s, and Podman needs systemd to run it. The service gets
    at least as long to start as the engine would give it.
    """
    container = engine.container(observed.id) if check.type is ProbeType.IMAGE else None
    if container is None:
        return check
    declared = container.health_check
    form, *words = declared.get("Test") or ("NONE",)
    if form not in ("CMD", "CMD-SHELL"):
        return check

    return replace(
        check,
        type=ProbeType.EXEC,
        command=("/bin/sh", "-c", *words) if form == "CMD-SHELL" else tuple(words),
        timeout_s=max(check.timeout_s, _seconds(container, "Timeout", 30.0)),
        start_period_s=max(check.start_period_s, _patience_s(container)),
    )


def start_limit_s(container: ContainerInfo) -> float:
    """Return for how long after its start the engine may call a container `starting`, or 0 if it is not."""
    is_starting = container.status == "running" and container.state.health == "starting"
    return _patience_s(container) if is_starting else 0.0


def _patience_s(container: ContainerInfo) -> float:
    """Return the start period of a container's HEALTHCHECK, plus the time of its retries."""
    retries: int = container.health_check.get("Retries") or 3
    # Docker's interval begins when a probe has ended, and one that hangs lasts until its timeout.
    retry_s = _seconds(container, "Interval", 30.0) + _seconds(container, "Timeout", 30.0)
    return _seconds(container, "StartPeriod", 0.0) + retry_s * retries


def _seconds(container: ContainerInfo, setting: str, default: float) -> float:
    return float(container.health_check.get(setting) or 0) / 1e9 or default


def port_to_publish(engine: Engine, service: ServiceResource) -> int | None:
    """Return the container port that Forge must publish to run a service's TCP or HTTP health check, or None.

    That is needed if the engine is local but this machine cannot reach the container's address, as with
    Docker Desktop, and the service does not publish the port already.
    """
    check = service.health
    if (
        check is None
        or check.type in (ProbeType.EXEC, ProbeType.IMAGE)
        or service.network is NetworkMode.HOST
    ):
        return None
    if engine.remote_host or any(port.container == check.port for port in service.tcp_ports):
        return None
    name = service.network_name or ("podman" if engine.is_podman else "bridge")
    subnets = [ip_network(s, strict=False) for n in engine.networks() if n.name == name for s in n.subnets]
    return None if any(_is_on_bridge(str(s[-2]), str(s[1])) for s in subnets) else check.port


def published_endpoint(
    container: ContainerInfo, port: int, remote_host: str | None
) -> tuple[str, int] | None:
    """Return the address at which this machine reaches a published container port, or None."""
    for published in container.ports:
        if published.container != port:
            continue
        if remote_host is None:
            return _LOOPBACK.get(published.bind, published.bind), published.host
        if ip_address(published.bind).is_unspecified:
            return remote_host, published.host
    return None


def _probe_port(
    engine: Engine,
    container: ContainerInfo,
    service: ServiceResource,
    check: HealthCheck,
    *,
    from_probe_port: bool,
) -> ProbeResult:
    address = container.address or "127.0.0.1"
    if service.network is NetworkMode.HOST:
        is_direct = sys.platform == "linux"  # elsewhere the host network is that of a VM
    else:
        is_direct = any(_is_on_bridge(address, network.gateway) for network in container.networks.values())
    is_direct = is_direct and engine.remote_host is None
    target = (
        (address, check.port) if is_direct else published_endpoint(container, check.port, engine.remote_host)
    )
    if target is None:
        return _probe_inside(engine, container.id, address, check)
    exempt = bind_to_probe_port if from_probe_port and is_direct else None
    if check.type is ProbeType.TCP:
        return probes.tcp(*target, check.timeout_s, proxied=not is_direct, exempt=exempt)
    return probes.http(*target, check.path, check.timeout_s, exempt=exempt)


def _is_on_bridge(address: str, gateway: str | None) -> bool:
    """Return whether this machine is on the container's bridge, and so can reach *address* directly.

    It is if packets to *address* would leave from the bridge's *gateway* address. No packet is sent.
    """
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            udp.connect((address, _DISCARD_PORT))
            return bool(udp.getsockname()[0] == gateway)
    except OSError:
        return False


def _probe_inside(engine: Engine, container_id: str, address: str, check: HealthCheck) -> ProbeResult:
    request = probes.http_request(address, check.port, check.path) if check.type is ProbeType.HTTP else ""
    args = (address, str(check.port), str(math.ceil(check.timeout_s)), request)
    for program in _IN_CONTAINER:
        output = engine.exec(container_id, (*program, *args), check.timeout_s + _CLIENT_START_S)
        if output.code in _NO_PROGRAM:
            continue
        if output.code is None or "timed out" in output.err:
            return probes.timeout_result(check.timeout_s)
        if "refused" in output.err:
            return ProbeResult(ok=False, detail="connection refused")
        if output.code:
            return ProbeResult(ok=False, detail=output.text.rpartition("\n")[2] or "connection failed")
        return (
            probes.status_result(output.out.encode()) if request else ProbeResult(ok=True, detail="connected")
        )
    detail = (
        f"port {check.port} is not reachable from here, and the image has no bash, python3 or nc: publish it"
    )
    return ProbeResult(ok=False, detail=detail)
