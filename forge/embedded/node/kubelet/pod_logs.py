"""Serve `GET pods/NAME/log` from the supervisor's log files.

`--follow` ends when the container exits, and does not continue after a restart. More lines are read only
after the client has consumed the previous ones, so a slow client uses no extra memory.
"""

import asyncio
from collections.abc import Iterator
from datetime import UTC, datetime

from forge.embedded.api import status
from forge.embedded.api.handlers import messages
from forge.embedded.api.handlers.messages import ApiRequest, ApiResponse, StreamingResponse
from forge.embedded.api.machinery.values import Event, Json, Record
from forge.embedded.api.resources import Resource
from forge.embedded.api.storage.watch import Watcher
from forge.embedded.api.tables import table
from forge.embedded.node.kubelet import containers
from forge.embedded.node.objects import name_of, uid_of
from forge.embedded.node.runtime import downward_api
from forge.embedded.process.spec import ProcessStatus
from forge.embedded.process.supervisor import Supervisor
from forge.embedded.process.surroundings import follow
from forge.embedded.process.surroundings.follow import LogLine, LogReader
from praxis_frozen import Frozen

_POLL_S = 0.05
"""The seconds between polls when following a log."""

_FOLLOW_TIMEOUT_S = 4 * 3600.0
_TRUE = ("true", "1", "True")


class PodLogOptions(Frozen):
    """Parsed log options. `tail` is in lines, `since` in Unix seconds and `limit` in bytes."""

    container: str
    previous: bool
    follow: bool
    timestamps: bool
    tail: int | None
    since: float | None
    limit: int | None


def parse_options(query: dict[str, str], pod: Json, now: float) -> PodLogOptions:
    """Parse the query of a request for a pod's log. An invalid option raises ApiError with status 400."""
    return PodLogOptions(
        _container(pod, query.get("container", "")),
        query.get("previous") in _TRUE,
        query.get("follow") in _TRUE,
        query.get("timestamps") in _TRUE,
        _number(query, "tailLines"),
        _since(query, now),
        _number(query, "limitBytes"),
    )


def _container(pod: Json, name: str) -> str:
    mine = [c["name"] for c in downward_api.containers(pod)]
    if name:
        if name in mine:
            return name
        raise status.bad_request(f"container {name} is not valid for pod {name_of(pod)}")
    main = [c["name"] for c in pod["spec"]["containers"]]
    if len(main) == 1:
        return str(main[0])
    initial = [c["name"] for c in pod["spec"].get("initContainers") or []]
    text = f"a container name must be specified for pod {name_of(pod)}, choose one of: [{' '.join(main)}]"
    if initial:
        text += f" or one of the init containers: [{' '.join(initial)}]"
    raise status.bad_request(text)


def _number(query: dict[str, str], name: str) -> int | None:
    text = query.get(name)
    if text is None:
        return None
    if not text.isdigit():
        raise status.bad_request(f"{name} must be a non-negative integer")
    return int(text)


def _since(query: dict[str, str], now: float) -> float | None:
    seconds = _number(query, "sinceSeconds")
    if seconds is not None:
        return now - seconds
    text = query.get("sinceTime")
    if text is None:
        return None
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError as error:
        raise status.bad_request(f"sinceTime: {error}") from error


def line_bytes(line: LogLine, *, timestamps: bool) -> bytes:
    text = line.text + "\n"
    if timestamps:
        at = datetime.fromtimestamp(line.at, UTC)
        text = f"{at:%Y-%m-%dT%H:%M:%S.%f}000Z {text}"
    return text.encode()


class PodLogs(Frozen):
    """The API server's handler for `kubectl logs`, which reads the process supervisor's log files."""

    supervisor: Supervisor

    def __call__(
        self, request: ApiRequest, resource: Resource, record: Record, now: float
    ) -> ApiResponse | StreamingResponse:
        """Serve a container's log. Raises 400 if the container is unknown or has not run."""
        pod = record.object
        opts = parse_options(dict(request.query), pod, now)
        process = f"{uid_of(pod)}.{opts.container}"
        found = self.supervisor.status(process)
        folder = self.supervisor.log_folder(process)
        if found is None or folder is None or not found.run:
            raise status.bad_request(_waiting(pod, opts.container))
        # While a container waits to restart, its last run is both the current and the previous one.
        run = found.run - 1 if opts.previous and not _is_waiting(pod, opts.container) else found.run
        if run < 1:
            text = f'previous terminated container "{opts.container}" in pod "{name_of(pod)}" not found'
            raise status.bad_request(text)
        if opts.follow and not opts.previous:
            reader = LogReader(folder, opts.tail)
            follower = LogFollower(reader, self.supervisor, found, opts)
            return StreamingResponse(
                follower,
                resource,
                record.key.namespace,
                _FOLLOW_TIMEOUT_S,
                bookmarks=False,
                media=messages.TEXT,
            )
        lines = follow.read(folder, tail=opts.tail, since=opts.since, run=run)
        body = b"".join(line_bytes(line, timestamps=opts.timestamps) for line in lines)
        return ApiResponse(body[: opts.limit] if opts.limit is not None else body, media=messages.TEXT)


def _state(pod: Json, container: str) -> Json:
    found = pod.get("status") or {}
    entries = [*(found.get("initContainerStatuses") or []), *(found.get("containerStatuses") or [])]
    state: Json = next((e["state"] for e in entries if e["name"] == container), {})
    return state


def _is_waiting(pod: Json, container: str) -> bool:
    return "waiting" in _state(pod, container)


def _waiting(pod: Json, container: str) -> str:
    reason = (_state(pod, container).get("waiting") or {}).get("reason") or "ContainerCreating"
    why = {"ImagePullBackOff": "trying and failing to pull image"}.get(reason, reason)
    return f'container "{container}" in pod "{name_of(pod)}" is waiting to start: {why}'


class LogFollower(Watcher):
    """Streams the log lines of one run of a container, for `kubectl logs --follow`.

    It subclasses Watcher so that the API server can send the lines like the events of a watch.
    """

    def __init__(
        self, reader: LogReader, supervisor: Supervisor, of: ProcessStatus, opts: PodLogOptions
    ) -> None:
        super().__init__(table.ObjectEncoder("log"), None)
        self._reader = reader
        self._supervisor = supervisor
        self._of = of
        self._options = opts
        self._sent = 0

    def offer(self, event: Event) -> None:
        """Do nothing, because a log stream does not carry the object events that other watchers receive."""

    async def take(self) -> bytes:
        """Wait for more log lines and return them.

        Returns b"" once the container has exited and its log is drained, or `limitBytes` is reached.
        """
        while not self.closed:
            # The container may write its last lines and exit between the two steps. Checking before the read
            # ensures that those lines are still sent.
            over = self._is_over()
            text = b"".join(line_bytes(x, timestamps=self._options.timestamps) for x in self._lines())
            self.closed = over
            if text:
                return self._apply_limit(text)
            if not over:
                await asyncio.sleep(_POLL_S)
        return b""

    def _apply_limit(self, text: bytes) -> bytes:
        limit = self._options.limit
        if limit is not None and self._sent + len(text) >= limit:
            text, self.closed = text[: limit - self._sent], True
        self._sent += len(text)
        return text

    def _lines(self) -> Iterator[LogLine]:
        for line in self._reader.available():
            since = self._options.since
            if line.run == self._of.run and (since is None or line.at >= since):
                yield line

    def _is_over(self) -> bool:
        now = self._supervisor.status(self._of.name)
        gone = now is None or now.id != self._of.id or now.run != self._of.run
        return gone or not containers.is_running(now)
