"""Programs and addresses that steps use: commands run to their end, downloads checked and kept, one GET.

Commands get no shell, no input and no terminal. What they write is kept to its last lines, and every
secret that Forge knows is masked in it before anybody sees it. Their access to clusters is a kubeconfig of
their own, gone with them; the user's is never touched.
"""

from __future__ import annotations

import os
import ssl
import tempfile
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx

from forge.embedded.process import spawn
from forge.errors import OperationFailed, ToolMissing
from forge.host.kube import kubeconfig
from forge.host.tools.command_output import CommandMonitor
from forge.host.tools.downloads import download
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.tools import CommandResult, HttpResponse

MAX_ANSWER = 1024 * 1024


class LabTools:
    """folder: of forge.yaml. state_dir: told to commands. cache: where downloads are kept."""

    def __init__(self, folder: Path, state_dir: Path, cache: Path | None = None) -> None:
        self._folder = folder
        self._state_dir = state_dir
        self._cache = cache or _cache_folder(os.environ)

    def now(self) -> float:
        return time.time()

    def find(self, program: str) -> str | None:
        found = spawn.find_program(program, os.environ, str(self._folder))
        return found if found is not None and os.access(found, os.X_OK) else None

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
        if self.find(argv[0]) is None:
            raise missing(argv[0])
        with ExitStack() as stack:
            paths = {word: stack.enter_context(_private(data)) for word, data in files.items()}
            whole = {**os.environ, "FORGE_STATE_DIR": str(self._state_dir), **env}
            if contexts:
                whole["KUBECONFIG"] = stack.enter_context(_private(_kubeconfig(contexts)))
            words = [paths.get(word, word) for word in argv]
            child = spawn.start(argv[0], words, whole, str(self._folder))
            return CommandMonitor(child, secrets, progress, cancel).end(argv[0])

    def download(self, url: str, sha256: str, *, cancel: Cancel) -> bytes:
        return download(url, sha256, self._cache, cancel)

    def http_get(self, url: str, *, ca: bytes | None, timeout_s: float) -> HttpResponse:
        try:
            context = _trust(ca)
            with (
                httpx.Client(verify=context, timeout=timeout_s, trust_env=False) as client,
                client.stream("GET", url) as response,
            ):
                body = b""
                for piece in response.iter_bytes():
                    body += piece
                    if len(body) >= MAX_ANSWER:
                        break
                return HttpResponse(response.status_code, body[:MAX_ANSWER])
        except (httpx.HTTPError, httpx.InvalidURL, OSError, ValueError) as error:
            return HttpResponse(0, error=str(error) or type(error).__name__)


def _trust(ca: bytes | None) -> ssl.SSLContext:
    return ssl.create_default_context(cadata=ca.decode("ascii") if ca else None)


def missing(program: str) -> ToolMissing:
    """A step needs a program that is not on this machine."""
    return ToolMissing(
        "FG0741",
        f"the command {program!r} is missing",
        why="a step of a stack runs it, and it is not on PATH",
        hint="install it, or write the step without it: `manifest` needs no command at all",
        changed=False,
    )


def _cache_folder(environ: Mapping[str, str]) -> Path:
    outer = environ.get("XDG_CACHE_HOME") or str(Path(environ.get("HOME") or "/tmp") / ".cache")  # noqa: S108 - of a user without a home
    return Path(outer) / "praxis-forge" / "downloads"


def _kubeconfig(contexts: Mapping[str, ClusterAccess]) -> bytes:
    try:
        return kubeconfig.serialize(
            [kubeconfig.read(a.kubeconfig, a.context).renamed(name) for name, a in contexts.items()]
        )
    except kubeconfig.Unusable as error:
        raise OperationFailed(
            "FG0751",
            "the access files of the clusters cannot be used",
            why=str(error),
            hint="run `praxis-forge up`, which writes them anew",
        ) from None


@contextmanager
def _private(data: bytes) -> Iterator[str]:
    """A file of mode 0600 with this in it, gone at the end."""
    with tempfile.NamedTemporaryFile(prefix="praxis-") as file:
        file.write(data)
        file.flush()
        yield file.name
