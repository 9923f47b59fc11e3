"""Run external commands and HTTP requests for the steps of a stack.

Commands get no shell or terminal. A command that is given clusters reaches them through a temporary
kubeconfig, and not through the user's.
"""

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import IO

from forge.errors import OperationFailed, ToolMissing
from forge.host import command
from forge.host.kube import kubeconfig
from forge.host.tools.command_output import follow
from forge.host.tools.downloads import download
from forge.host.tools.generated_files import GeneratedFiles
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.tools import CommandResult, HttpResponse
from forge.tls import client_context

MAX_RESPONSE = 1024 * 1024


class LabTools:
    """Runs external programs, downloads files and makes HTTP requests for a lab's steps.

    *folder* is the programs' working directory, and *cache* holds the downloads.
    """

    def __init__(self, folder: Path, state_dir: Path, cache: Path | None = None) -> None:
        self._folder = folder
        self._state_dir = state_dir
        self._cache = cache or _cache_folder(os.environ)
        self._generated = GeneratedFiles(self._cache)

    def now(self) -> float:
        return time.time()

    def find(self, program: str) -> str | None:
        return shutil.which(str(self._folder / program) if "/" in program else program)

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
        if self.find(argv[0]) is None:
            raise missing(argv[0])
        with ExitStack() as stack:
            paths = {argument: stack.enter_context(_private_file(data)) for argument, data in files.items()}
            environment = {**os.environ, "FORGE_STATE_DIR": str(self._state_dir), **env}
            if contexts:
                environment["KUBECONFIG"] = stack.enter_context(_private_file(_kubeconfig(contexts)))
            arguments = [paths.get(argument, argument) for argument in argv]
            scratch = in_scratch and stack.enter_context(tempfile.TemporaryDirectory(prefix="praxis-"))
            source = stack.enter_context(_unnamed_file(stdin)) if stdin else subprocess.DEVNULL
            running = stack.enter_context(
                command.start(arguments, environment, Path(scratch or self._folder), stdin=source)
            )
            return follow(running, argv[0], secrets, progress, cancel, hide_stdout=hide_stdout)

    def run_on_folder(
        self, argv: Sequence[str], entries: Mapping[str, bytes | Path], *, cancel: Cancel
    ) -> CommandResult:
        with tempfile.TemporaryDirectory(prefix="praxis-") as folder:
            for name, entry in entries.items():
                if isinstance(entry, Path):
                    Path(folder, name).symlink_to(entry.absolute())
                else:
                    Path(folder, name).write_bytes(entry)
            return self.run([*argv, folder], hide_stdout=True, progress=lambda _: None, cancel=cancel)

    def generate(
        self, argv: Sequence[str], files: Mapping[str, bytes], pattern: str, *, keep: bool, cancel: Cancel
    ) -> tuple[CommandResult, Mapping[str, bytes]]:
        run = partial(self.run, progress=lambda _: None, cancel=cancel)
        return self._generated.get(run, argv, files, pattern, keep=keep)

    def download(self, url: str, sha256: str, *, cancel: Cancel) -> bytes:
        return download(url, sha256, self._cache, cancel)

    def http_get(self, url: str, *, ca: bytes | None, timeout_s: float) -> HttpResponse:
        import httpx  # slow, and most commands download nothing

        try:
            context = client_context(cadata=ca.decode("ascii") if ca else None)
            with (
                httpx.Client(verify=context, timeout=timeout_s, trust_env=False) as client,
                client.stream("GET", url) as response,
            ):
                body = b""
                for chunk in response.iter_bytes():
                    body += chunk
                    if len(body) >= MAX_RESPONSE:
                        break
                return HttpResponse(response.status_code, body[:MAX_RESPONSE])
        except (httpx.HTTPError, httpx.InvalidURL, OSError, ValueError) as error:
            return HttpResponse(0, error=str(error) or type(error).__name__)


def missing(program: str) -> ToolMissing:
    """Build the error for a step whose program is not installed."""
    return ToolMissing(
        "FG0741",
        f"the command {program!r} is missing",
        why="a stack step runs it, but it is not on PATH",
        hint="install it, or use a `manifest` step, which needs no external command",
        changed=False,
    )


def _cache_folder(environ: Mapping[str, str]) -> Path:
    outer = environ.get("XDG_CACHE_HOME") or str(Path(environ.get("HOME") or "/tmp") / ".cache")  # noqa: S108 - when HOME is unset
    return Path(outer) / "praxis-forge" / "downloads"


def _kubeconfig(contexts: Mapping[str, ClusterAccess]) -> bytes:
    try:
        return kubeconfig.serialize(
            [kubeconfig.read(a.kubeconfig, a.context).with_name(name) for name, a in contexts.items()]
        )
    except kubeconfig.InvalidKubeconfig as error:
        raise OperationFailed(
            "FG0751",
            "cannot use the clusters' kubeconfigs",
            why=str(error),
            hint="run `praxis-forge up` to rewrite them",
        ) from None


@contextmanager
def _unnamed_file(data: bytes) -> Iterator[IO[bytes]]:
    with tempfile.TemporaryFile() as file:
        file.write(data)
        file.seek(0)
        yield file


@contextmanager
def _private_file(data: bytes) -> Iterator[str]:
    """Write *data* to a temporary file with mode 0600, and yield its path. It is deleted after the block."""
    with tempfile.NamedTemporaryFile(prefix="praxis-") as file:
        file.write(data)
        file.flush()
        yield file.name
