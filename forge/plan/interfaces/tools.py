"""Interface for the external commands and HTTP requests that steps use."""

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from forge.errors import OperationFailed
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.progress import Cancel, Progress
from praxis_frozen import Frozen


class CommandResult(Frozen):
    """A finished command.

    Attributes:
        lines: The tail of stdout and stderr, secrets masked.
        output: The command's stdout, up to a limit.
        is_truncated: The command printed more than `output` holds.
    """

    exit_code: int
    lines: tuple[str, ...] = ()
    output: bytes = b""
    is_truncated: bool = False

    def whole_output(self, command: str) -> bytes:
        """Return the command's stdout, or raise OperationFailed FG0740 if it was cut off at the size limit.

        *command* is the name to show in that error. A truncated YAML stream can still be valid, and applying
        it would prune the Kubernetes objects in the missing part.
        """
        if self.is_truncated:
            raise OperationFailed(
                "FG0740",
                f"{command} printed more than {len(self.output) // 2**20} MiB",
                hint="split the manifests over several steps",
                changed=False,
            )
        return self.output


class HttpResponse(Frozen):
    """An HTTP response, or status 0 with `error` if the request failed."""

    status: int
    body: bytes = b""
    error: str = ""


class Tools(Protocol):
    """External commands, HTTP requests and the clock."""

    def find(self, program: str) -> str | None:
        """Return the command's location on PATH, or None."""
        ...

    def run(  # noqa: PLR0913 - independent options
        self,
        argv: Sequence[str],
        *,
        env: Mapping[str, str] = {},
        files: Mapping[str, bytes] = {},
        contexts: Mapping[str, ClusterAccess] = {},
        secrets: Collection[str] = (),
        in_scratch: bool = False,
        stdin: bytes = b"",
        hide_stdout: bool = False,
        progress: Progress,
        cancel: Cancel,
    ) -> CommandResult:
        """Run a command without a shell, in the directory of forge.yaml or, `in_scratch`, an empty one.

        Its process group is killed on exit or cancel.

        Raises ToolMissing FG0741 or Interrupted FG0757.

        Args:
            env: Added to Forge's environment.
            files: Argv placeholder -> content of a private file whose path replaces it.
            contexts: The clusters to put into a private KUBECONFIG. The first is the current context.
            secrets: Strings to mask in the output.
            hide_stdout: If True, keep stdout out of the progress messages and the result's `lines`.
        """
        ...

    def run_on_folder(
        self, argv: Sequence[str], entries: Mapping[str, bytes | Path], *, cancel: Cancel
    ) -> CommandResult:
        """Run a command with a private scratch directory as its last argument. Its `lines` omit stdout.

        Args:
            entries: What to put into that directory, by name: bytes become a file, and a path becomes a
                symlink.
        """
        ...

    def generate(
        self, argv: Sequence[str], files: Mapping[str, bytes], pattern: str, *, keep: bool, cancel: Cancel
    ) -> tuple[CommandResult, Mapping[str, bytes]]:
        """Run a command that generates files, and return its result and the files that match `pattern`.

        The command gets a scratch directory that holds `files` as its last argument, and `pattern` is a glob
        in that directory. The generated files are cached by `argv` and `files`, for this run or, with `keep`,
        on disk.
        """
        ...

    def download(self, url: str, sha256: str, *, cancel: Cancel) -> bytes:
        """Download an HTTPS URL through the cache.

        Raises OperationFailed FG0738 (unavailable, retryable) or FG0739 (checksum mismatch).
        """
        ...

    def http_get(self, url: str, *, ca: bytes | None, timeout_s: float) -> HttpResponse:
        """Send one GET without following redirects. `ca` (PEM) replaces the system trust store."""
        ...

    def now(self) -> float:
        """Return the current time in Unix seconds."""
        ...
