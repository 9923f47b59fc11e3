"""Execute a container's probes and lifecycle hooks."""

import asyncio
import time
from collections.abc import Callable

from forge.embedded.api.machinery.values import Json
from forge.embedded.node.probes import thresholds
from forge.embedded.node.probes.thresholds import ProbeKind, ProbeState
from forge.embedded.process.lifecycle import probes
from forge.embedded.process.supervisor import Supervisor
from forge.errors import OperationFailed
from forge.probes import network
from forge.probes.result import ProbeResult
from praxis_frozen import Frozen

type ProbeCallback = Callable[[ProbeKind, ProbeState, ProbeState, ProbeResult], None]
"""A callback for each result of a container's probe.

It receives the probe's kind, its state before and after the check, and the result.
"""


class ProbeTarget(Frozen):
    """The container to probe, with its supervisor process name and pod address."""

    supervisor: Supervisor
    process: str
    container: Json
    address: str


async def watch(target: ProbeTarget, report: ProbeCallback) -> None:
    """Run a container's startup probe until it passes, then its readiness and liveness probes.

    Each result is passed to *report*. Readiness and liveness probes repeat until the task is cancelled.
    """
    if "startupProbe" in target.container:
        await _watch(target, ProbeKind.STARTUP, target.container["startupProbe"], report)
    async with asyncio.TaskGroup() as group:
        for kind, name in ((ProbeKind.READINESS, "readinessProbe"), (ProbeKind.LIVENESS, "livenessProbe")):
            if name in target.container:
                group.create_task(_watch(target, kind, target.container[name], report))


async def _watch(target: ProbeTarget, kind: ProbeKind, probe: Json, report: ProbeCallback) -> None:
    """Repeat one probe until cancelled or, for a startup probe, until it passes."""
    rule, state = thresholds.rule(probe), thresholds.initial_state(kind)
    await asyncio.sleep(rule.delay_s)
    while True:
        verdict = await check(target, probe, rule.timeout_s)
        before = state
        state = thresholds.record_result(state, rule, time.monotonic(), ok=verdict.ok)
        report(kind, before, state, verdict)
        if kind is ProbeKind.STARTUP and state.passed:
            return
        await asyncio.sleep(thresholds.wait_s(state, rule))


async def check(target: ProbeTarget, action: Json, timeout_s: float) -> ProbeResult:
    """Run a probe's HTTP, TCP or exec check once. Any other type, such as gRPC, always fails."""
    if "httpGet" in action:
        wanted = action["httpGet"]
        headers = {h["name"]: h["value"] for h in wanted.get("httpHeaders") or []}
        return await network.http(
            wanted.get("host") or target.address,
            port_of(target.container, wanted["port"]),
            wanted.get("path") or "/",
            timeout_s,
            headers=headers,
            tls=wanted.get("scheme") == "HTTPS",
        )
    if "tcpSocket" in action:
        wanted = action["tcpSocket"]
        port = port_of(target.container, wanted["port"])
        return await network.tcp(wanted.get("host") or target.address, port, timeout_s)
    if "exec" in action:
        argv = action["exec"].get("command") or []
        return await probes.command(target.supervisor.execute(target.process, argv, timeout_s), timeout_s)
    return ProbeResult(ok=False, detail="this probe type is not supported by the embedded node")


async def hook(target: ProbeTarget, handler: Json, timeout_s: float) -> str:
    """Run a lifecycle hook, and return its error message, or "" if it succeeded."""
    if "sleep" in handler:
        await asyncio.sleep(min(float(handler["sleep"].get("seconds") or 0), timeout_s))
        return ""
    if "exec" in handler:
        try:
            argv = handler["exec"].get("command") or []
            ended = await target.supervisor.execute(target.process, argv, timeout_s)
        except OperationFailed as error:
            return error.why
        return "" if ended.code == 0 else f"exited with {ended.code}"
    verdict = await check(target, handler, timeout_s)
    return "" if verdict.ok else verdict.detail


def port_of(container: Json, port: int | str) -> int:
    """Resolve a port number or container port name. An unknown name yields 0."""
    if isinstance(port, int) or port.isdigit():
        return int(port)
    named = (p["containerPort"] for p in container.get("ports") or [] if p.get("name") == port)
    return int(next(named, 0))
