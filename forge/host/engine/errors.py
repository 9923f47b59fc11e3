"""Classify the error output of docker and podman, and convert it to Forge errors."""

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from forge.errors import Interrupted, NotOurs, OperationFailed, ToolMissing
from forge.host.engine.labels import Labels, owner_of
from forge.plan.resources import Secret
from forge.spec.redaction.logs import LogRedactor

_WRAPPERS = re.compile(
    r"^(docker: |Error response from daemon: |Error: |unable to start container \"?\w+\"?: |runc: |crun: "
    r"|failed to create (task for container|shim task|shim): |OCI runtime create failed: "
    r"|runc create failed: |container_linux\.go:\d+: |driver failed programming external connectivity "
    r"on endpoint \S+ \(\w+\): |failed to set up container networking: |Error starting userland proxy: "
    r"|starting container process caused: |unable to start container process: |exec: "
    r"|error during container init: )+"
)
_BOILERPLATE = re.compile(
    r"WARNING|time=\S+ level=|exit status \d+$|(Run|See) '.* --help'|(Error: )?failed to start containers"
)
_NOT_FOUND = re.compile(
    r"no such (container|network|image|volume|object)|network (\S+ )?not found|image not known"
    r"|container has already been removed",
    re.IGNORECASE,
)
_UNREACHABLE = re.compile(
    r"(docker: |Got )?(cannot|failed to|permission denied while trying to) connect to (the docker|podman)",
    re.IGNORECASE,
)
# A client whose ping came just before the engine was back has negotiated no version, and sends its newest.
_CONNECTION_LOST = re.compile(
    r"(docker: )?(error during connect|unexpected EOF|read (unix|tcp) "
    r"|Error response from daemon: client version \S+ is too new)"
)
_TRANSIENT = re.compile(r"Bad Gateway|Service Unavailable|Gateway Time-?out")


UNREACHABLE = "FG0301"
"""The code of the error for an engine that does not answer."""


class EngineError(Exception):
    """A docker or podman command failed. message: its stderr, without warnings and usage hints."""

    def __init__(self, stderr: str) -> None:
        lines = [line for line in stderr.splitlines() if line.strip() and not _BOILERPLATE.match(line)]
        self.message = "\n".join(lines) or stderr.strip()
        super().__init__(self.message)

    @property
    def not_found(self) -> bool:
        return bool(self.message) and all(map(_NOT_FOUND.search, self.message.splitlines()))

    @property
    def unreachable(self) -> bool:
        return bool(_UNREACHABLE.match(self.message))

    @property
    def connection_lost(self) -> bool:
        return bool(_CONNECTION_LOST.match(self.message))

    @property
    def reason(self) -> str:
        """The error's message without the prefixes that the engine adds, such as `runc create failed:`."""
        return _WRAPPERS.sub("", self.message.removesuffix(": unknown")).strip() or self.message


def operation_failed(what: str, error: EngineError) -> OperationFailed:
    """Convert a failed docker or podman command to the general error FG0310, with *what* as its message."""
    hint = "this message comes from the container engine; check its log for details"
    failed = OperationFailed("FG0310", what, why=error.reason, hint=hint, changed=False)
    failed.is_transient = bool(_TRANSIENT.search(error.message))
    return failed


@contextmanager
def engine_errors(what: str) -> Iterator[None]:
    """Convert an EngineError in the block to FG0310, with *what* as its message."""
    try:
        yield
    except EngineError as error:
        raise operation_failed(what, error) from error


def name_conflict(runtime: str, kind: str, name: str, labels: Labels | None) -> NotOurs:
    owner = owner_of(labels)
    holder = "no environment" if owner is None else f"environment {owner.environment!r}"
    return NotOurs(
        "FG0304",
        f"{kind} {name!r} is not managed by this environment",
        why=f"it exists and belongs to {holder}",
        hint=f"rename it, or remove it: {runtime} {kind} rm {name}",
        changed=False,
    )


def unreachable(runtime: str, endpoint: str, why: str) -> ToolMissing:
    if runtime == "podman":
        hint = "check that `podman info` works (on macOS: `podman machine start`)"
    elif "permission denied" in why:
        hint = "join the socket's group (`sudo usermod -aG docker $USER`), then log in again"
    elif endpoint.startswith("tcp://"):
        hint = "check DOCKER_HOST, DOCKER_TLS_VERIFY and DOCKER_CERT_PATH with `docker info`"
    else:
        hint = "start Docker (`sudo systemctl start docker`, or Docker Desktop), or use --runtime embedded"
    what = f"cannot reach a container engine at {endpoint}"
    return ToolMissing(UNREACHABLE, what, why=why, hint=hint, changed=False)


def interrupted(runtime: str) -> Interrupted:
    return Interrupted("FG0308", f"{runtime} was interrupted", signal_number=2)


def connection_lost(endpoint: str, why: str) -> OperationFailed:
    failed = OperationFailed(
        "FG0302",
        f"lost the connection to the container engine at {endpoint}",
        why=why,
        hint="run the same command again; completed changes are kept",
    )
    failed.is_transient = True
    return failed


def needs_local_engine(feature: str, endpoint: str, why: str, hint: str) -> ToolMissing:
    what = f"{feature} cannot work with the remote container engine at {endpoint}"
    return ToolMissing("FG0303", what, why=why, hint=hint, changed=False)


def redact(text: str, secrets: Iterable[Secret]) -> str:
    """Mask the values of *secrets* in *text*. Very short ones (`1`, `yes`) are kept, for readability."""
    values = (secret.reveal().encode(errors="replace") for secret in secrets)
    return LogRedactor(values).text(text, patterns=False)
