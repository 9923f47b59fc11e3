"""`logs` and `service logs`: merge the logs of a lab's services and of the pods in all its clusters."""

import heapq
import queue
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from itertools import chain, islice
from operator import attrgetter

from forge.app import lab as labs
from forge.app.adapters import Adapters, namespaces
from forge.app.lab import LocatedLab
from forge.app.live_services import observe_services, replicas_of, select_services
from forge.app.logs.exits import ExitWatch
from forge.app.logs.pod_logs import MAX_FAILURES, ContainerFollower, stream_stored
from forge.app.logs.pods import POLL_S, running_clusters, start_thread, states, watch_pods
from forge.errors import ForgeError, UsageError
from forge.host.system.descriptors import allow_descriptors
from forge.notes import WarningNote
from forge.plan.interfaces.host import LogLine
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.objects import Object
from forge.plan.values import Key, Recorded, RecordPhase
from forge.stack.pods.pod_containers import (
    WITH_PODS,
    containers_of,
    is_selected,
    matches_any,
    names_of_object,
    workload_of,
)
from forge.state.model import State
from forge.threads import CANCEL_POLL_S, in_background, parallel_map
from praxis_frozen import Frozen

_WORKERS = 8
_BUFFERED_LINES = 1000
_SERVICE_POLL_S = 0.3
_DESCRIPTORS_PER_LOG = 12

type Emit = Callable[[LogLine], None]


class LogRequest(Frozen):
    """Which logs to read, and how much of them.

    Attributes:
        names: The services, clusters, workloads or pods to read. If empty, the whole lab.
        tail: The number of lines of each log, or None for all.
        since: The time, in Unix seconds, before which lines are left out.
        only_services: True for `service logs`: no pod is read, and a log that cannot be read is an error
            instead of a warning.
    """

    names: tuple[str, ...] = ()
    tail: int | None = None
    since: float | None = None
    follow: bool = False
    only_services: bool = False


class LabLogs:
    """Reads and follows the logs of the services and pods that a `LogRequest` selects.

    `stored` and `stream` give the lines logged so far. `follow` then continues after the last of those lines.
    """

    def __init__(
        self,
        lab: LocatedLab,
        request: LogRequest,
        note: Callable[[str], None] = lambda _: None,
        open_host: labs.HostFactory = labs.open_host,
    ) -> None:
        self._lab = lab
        self._request = request
        self._note = note
        self._open_host = open_host
        self.labels: list[str] = []
        """The names of the services and containers that `stream` reads."""
        self._applied: set[tuple[str, str, str, str]] = set()
        self._floor = time.time() if request.tail == 0 else request.since or 0.0
        self._read_until: dict[object, float] = {}
        """The time of the last line read so far, for each service's key or container's id."""
        self._followers: dict[tuple[str, str], ContainerFollower] = {}

    def stored(self) -> list[LogLine]:
        """Return the lines logged so far, sorted by time. Raises UsageError FG0401 or FG0408."""
        return list(self.stream())

    def stream(self) -> Iterator[LogLine]:
        """Return an iterator over the lines logged so far, in time order.

        Unlike `stored`, it reads each log only as its lines are consumed.
        """
        request = self._request
        found = observe_services(self._lab, self._open_host, is_quick=True)
        self._note_applied(found.state)
        adapters = Adapters(self._lab, found.state.runtime, found.state.owner)
        clusters = [key.name for key in found.state.resources if key.traits.is_cluster]
        if request.only_services:
            select_services(found, [n for n in request.names if not replicas_of(n, found.live)])
            clusters = []
        listed = parallel_map(partial(self._pods, adapters, found.state), clusters, _WORKERS)
        pods = list(chain.from_iterable(listed))
        self._check_names(found.state, found.live, clusters, pods)

        readers: dict[object, Callable[[], Iterable[LogLine]]] = {}
        for name, service in found.live.items():
            if _is_selected_service(name, request.names, found.live):
                self.labels.append(name)
                readers[service.key] = partial(
                    found.host.logs, service, tail=request.tail, since=request.since
                )
        for cluster, pod in pods:
            if self._is_selected(cluster, pod):
                kube = adapters.kube(cluster)
                for container in containers_of(cluster, pod):
                    self.labels.append(container.label)
                    readers[container.id] = partial(stream_stored, kube, container, request.tail, self._floor)
        allow_descriptors(_DESCRIPTORS_PER_LOG * len(readers))
        logs = parallel_map(
            lambda source: _opened(self._read(source, readers[source])), list(readers), _WORKERS
        )
        return iter(heapq.merge(*logs, key=attrgetter("at")))

    def _note_applied(self, state: State) -> None:
        for key, record in state.resources.items():
            self._applied.update(
                (str(key.cluster), ref.namespace, ref.kind, ref.name) for ref in record.objects
            )

    def _is_selected(self, cluster: str, pod: Object) -> bool:
        is_applied = (cluster, pod["metadata"]["namespace"], *workload_of(pod)) in self._applied
        return is_selected(cluster, pod, self._request.names, is_applied=is_applied)

    def _warn(self, error: ForgeError) -> None:
        self._note(WarningNote(f"{error.what}: {error.why}"))

    def follow(self, cancel: Cancel) -> Iterator[LogLine]:
        """Yield each new log line until cancelled.

        If the request is for services only, the iteration also ends once those services are removed.
        """
        lines: queue.Queue[LogLine] = queue.Queue(_BUFFERED_LINES)
        if not self._request.only_services:
            start_thread(partial(watch_pods, self._lab, partial(self._on_pod, lines.put, cancel), cancel))
        following = in_background(partial(self._follow_services, lines.put, cancel))
        while not cancel.is_set():
            if following.done() and lines.empty():
                following.result()
                return
            with suppress(queue.Empty):
                yield lines.get(timeout=CANCEL_POLL_S)

    def report_exits(self, report: Callable[[str], None], cancel: Cancel) -> None:
        """Until cancelled, call *report* in a thread with a line for each exit of a selected service."""
        watch = ExitWatch(self._lab, self._open_host)

        def run() -> None:
            for one in watch.follow(cancel):
                name = one.live.key.name
                if _is_selected_service(name, self._request.names, {name, *self.labels}):
                    report(f"{name} {one.summary}")

        start_thread(run)

    def _follow_services(self, emit: Emit, cancel: Cancel) -> None:
        """Start a log stream for each selected service, and start it again whenever it ends, until cancelled.

        A request for services only also ends when none of the selected services is left.
        """
        streams: dict[Key, Future[None]] = {}
        failures: dict[Key, int] = {}
        was_up = True
        for state in states(self._lab, cancel, _SERVICE_POLL_S):
            if was_up and not state.resources and not self._request.only_services:
                self._note("the lab is down; unlike Compose, `logs -f` waits for the next `up` until Ctrl-C")
            was_up = bool(state.resources)
            for key in [key for key, stream in streams.items() if stream.done()]:
                error = streams.pop(key).exception()
                failures[key] = failures.get(key, 0) + 1 if error else 0
                if error and failures[key] == MAX_FAILURES:
                    if self._request.only_services:
                        raise error
                    self._note(WarningNote(f"cannot follow the log of {key}, and will keep trying: {error}"))
            self._note_applied(state)
            selected = []
            services = [key.name for key in state.resources if key.kind == "service"]
            for key, record in state.resources.items():
                if key.kind == "service" and _is_selected_service(key.name, self._request.names, services):
                    selected.append(record)
            if self._request.only_services and not selected and not streams:
                return
            allow_descriptors(_DESCRIPTORS_PER_LOG * (len(selected) + len(self._followers)))
            for record in selected:
                if record.phase is RecordPhase.CREATED and record.key not in streams:
                    streams[record.key] = in_background(partial(self._stream, state, record, emit, cancel))

    def _read(self, source: object, reader: Callable[[], Iterable[LogLine]]) -> Iterator[LogLine]:
        latest = self._floor
        try:
            for line in reader():
                if line.at > latest:  # noqa: PLR1730 - `max` costs more, for each line
                    latest = line.at
                yield line
        except ForgeError as error:
            if self._request.only_services:
                raise
            self._warn(error)
        self._read_until[source] = latest

    def _pods(self, adapters: Adapters, state: State, cluster: str) -> list[tuple[str, Object]]:
        if cluster not in running_clusters(state):
            self._note(WarningNote(f"cluster {cluster} is not running, so its pods are left out"))
            return []
        pods: list[Object] = []
        try:
            for namespace in namespaces(adapters, state, cluster):
                pods += adapters.kube(cluster).select("pods", namespace)
        except ForgeError as error:
            self._warn(error)
        return [(cluster, pod) for pod in pods]

    def _check_names(
        self,
        state: State,
        services: Collection[str],
        clusters: Collection[str],
        pods: list[tuple[str, Object]],
    ) -> None:
        for name in self._request.names:
            if name.removeprefix("cluster/") in clusters:
                continue
            if any(_is_selected_service(one, [name], services) for one in services):
                continue
            if any(is_selected(cluster, pod, [name]) for cluster, pod in pods):
                continue
            if self._request.follow:
                self._note(f"nothing matches {name!r} yet")
                continue
            if why := _why_without_log(state, name):
                self._note(f"{name} {why}")
                continue
            workloads = [workload_of(pod)[1] for cluster, pod in pods if is_selected(cluster, pod, ())]
            raise UsageError(
                "FG0408",
                f"no service, cluster, workload or pod matches {name!r}",
                hint=f"available: {', '.join(sorted({*services, *clusters, *workloads})) or 'none'}",
                changed=False,
            )

    def _on_pod(
        self, emit: Emit, cancel: Cancel, kube: Kube, cluster: str, pod: Object, is_gone: bool
    ) -> None:
        if not self._is_selected(cluster, pod):
            return
        for container in containers_of(cluster, pod):
            if container.id in self._followers:
                self._followers[container.id].update(container, is_gone=is_gone)
            elif not is_gone:
                follower = ContainerFollower(
                    kube, container, self._read_until.get(container.id, self._floor), emit, self._warn
                )
                self._followers[container.id] = follower
                start_thread(partial(follower.run, cancel))
            if is_gone:
                self._followers.pop(container.id, None)

    def _stream(self, state: State, record: Recorded, emit: Emit, cancel: Cancel) -> None:
        """Pass each new line of one service's log to *emit*, until its container is removed."""
        since = self._read_until.get(record.key, self._floor)
        host = self._open_host(state.runtime, self._lab.state_dir)
        service = host.inspect_service(record.key, record.name)
        if service is None or service.owner != state.owner:
            cancel.wait(POLL_S)
            return
        for line in host.logs(service, since=since or None, follow=True, cancel=cancel):
            if line.at > since:
                self._read_until[record.key] = line.at
                emit(line)


def _opened(lines: Iterator[LogLine]) -> Iterator[LogLine]:
    """Return an iterator over the same log lines, after reading the first one in the calling thread.

    Reading the first line opens the log, so worker threads can open many logs in parallel.
    """
    return chain(list(islice(lines, 1)), lines)


def _why_without_log(state: State, name: str) -> str:
    """Explain why a port forward or an applied workload without pods has no log.

    Returns "" if *name* is neither a forward nor an applied workload.
    """
    for key, record in state.resources.items():
        if key.kind == "forward" and name == str(key):
            return "has no log of its own; name the workload that it leads to"
        for ref in record.objects:
            is_named = name in names_of_object(str(key.cluster), ref.namespace, ref.kind, ref.name)
            if is_named and ref.kind in WITH_PODS:
                return "has no running pod, and a deleted pod leaves no log"
    return ""


def _is_selected_service(name: str, patterns: Collection[str], services: Collection[str]) -> bool:
    if any(name in replicas_of(pattern, services) for pattern in patterns):
        return True
    return not patterns or matches_any((name, f"service/{name}"), patterns)
