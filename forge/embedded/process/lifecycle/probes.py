"""The exec probe, with the kubelet's semantics."""

from collections.abc import Awaitable

from forge.embedded.process.lifecycle.execute import ExecResult
from forge.errors import OperationFailed
from forge.probes.result import ProbeResult


async def command(running: Awaitable[ExecResult], timeout_s: float) -> ProbeResult:
    """Await a running exec probe and return its result, which passes on exit code 0.

    The detail includes the first line of output.
    """
    try:
        ended = await running
    except OperationFailed as error:
        return ProbeResult(ok=False, detail=error.why)
    if ended.code is None:
        return ProbeResult(ok=False, detail=f"timed out after {timeout_s:g} s")
    first = (ended.stdout or ended.stderr).decode("utf-8", "replace").strip().partition("\n")[0]
    return ProbeResult(ended.code == 0, f"exit code {ended.code}" + (f": {first[:200]}" if first else ""))
