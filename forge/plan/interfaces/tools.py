"""Interface for the external commands and HTTP requests that steps use."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.progress import Cancel, Progress


@dataclass(frozen=True, slots=True)
class CommandResult:
    """How a command ended. lines: the last of its output, both streams as they came, secrets masked.
    output: all of its standard output."""

    exit_code: int
    lines: tuple[str, ...] = ()
    output: bytes = b""


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """What an HTTP address said. status: 0 where nothing answered, and error says why."""

    status: int
    body: bytes = b""
    error: str = ""


class Tools(Protocol):
    """Programs and addresses that steps use, beside clusters."""

    def find(self, program: str) -> str | None:
        """Where it is on PATH; None where it is not."""
        ...

    def run(
        self,
        argv: Sequence[str],
        *,
        env: Mapping[str, str] = {},
        files: Mapping[str, bytes] = {},
        contexts: Mapping[str, ClusterAccess] = {},
        secrets: Collection[str] = (),
        progress: Progress,
        cancel: Cancel,
    ) -> CommandResult:
        """Runs it in the folder of forge.yaml, without a shell, in a process group that ends with it or
        when cancel is set. env: added to Forge's own. files: word of argv -> bytes of the private file
        whose path stands there instead. contexts: name -> cluster; where there are any, KUBECONFIG names
        a private file with them, the first one current. secrets: texts masked in what it says. Raises
        ToolMissing FG0741 where the program is not there, Interrupted FG0757."""
        ...

    def download(self, url: str, sha256: str, *, cancel: Cancel) -> bytes:
        """What is at an https address, from the cache where it was fetched before. Raises OperationFailed
        FG0738 (cannot be had; may pass) or FG0739 (other bytes than sha256 says)."""
        ...

    def http_get(self, url: str, *, ca: bytes | None, timeout_s: float) -> HttpResponse:
        """One GET. ca: PEM of the authority to trust in place of the machine's. No redirect is followed."""
        ...

    def now(self) -> float:
        """Unix seconds."""
        ...
