"""Watch one object with the library's Watch, and read it again whenever the stream ends."""

import queue
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Any

from kubernetes.client import Configuration
from kubernetes.watch.watch import Watch

from forge.errors import OperationFailed
from forge.host.kube import errors
from forge.host.kube.api_client import CONNECT_TIMEOUT_S
from forge.host.kube.api_resources import ApiResource
from forge.host.kube.discovery import ResourceDiscovery
from forge.host.kube.retry import RetryBudget
from forge.host.kube.session import ApiSession
from forge.plan.interfaces.progress import Cancel
from forge.plan.objects import Object, ObjectRef
from forge.threads import CANCEL_POLL_S

_RECONNECT_S = 0.5
_DISCOVERY_INTERVAL_S = 1.0
_MAX_STREAM_S = 240

# Watch builds a default client that it never connects, and would fail on an HTTP_PROXY without a scheme.
_WITHOUT_PROXY = Configuration()
_WITHOUT_PROXY.proxy = ""
Configuration.set_default(_WITHOUT_PROXY)


class ObjectWatch:
    """Watches one Kubernetes object until a timeout or cancellation.

    `run` yields the object at first and whenever it changes, and None when it is missing or is deleted.
    """

    def __init__(
        self,
        session: ApiSession,
        discovery: ResourceDiscovery,
        ref: ObjectRef,
        cancel: Cancel,
        timeout_s: float,
    ) -> None:
        self._session = session
        self._discovery = discovery
        self._ref = ref
        self._cancel = cancel
        self._deadline = time.monotonic() + timeout_s

    def run(self) -> Iterator[Object | None]:
        last: object = object()
        while self._remaining_s() > 0:
            try:
                for state in self._states():
                    version = state and state["metadata"].get("resourceVersion", state)
                    if version != last:
                        last = version
                        yield state
            except OperationFailed as error:
                if not error.is_transient:
                    raise
                self._sleep(_RECONNECT_S)

    def _remaining_s(self) -> float:
        return 0.0 if self._cancel.is_set() else max(0.0, self._deadline - time.monotonic())

    def _sleep(self, seconds: float) -> None:
        self._cancel.wait(min(seconds, self._remaining_s()))

    def _states(self) -> Iterator[Object | None]:
        ref = self._ref
        resource = self._discovery.kind(ref.api_version, ref.kind)
        if resource is None:
            yield None
            self._sleep(_DISCOVERY_INTERVAL_S)
            return
        path, action = resource.path(ref.namespace, ref.name), f"read {errors.describe(ref)}"
        current = self._session.request("GET", path, action, RetryBudget(0.0, self._cancel))
        yield current
        # Without a version, the server first reports an object that was created since the read.
        yield from self._changes(resource, current["metadata"].get("resourceVersion") if current else None)
        self._sleep(CANCEL_POLL_S)

    def _changes(self, resource: ApiResource, version: str | None) -> Iterator[Object | None]:
        watch = Watch()
        stream = watch.stream(
            partial(self._session.client().get, resource),
            namespace=self._ref.namespace,
            field_selector=f"metadata.name={self._ref.name}",
            resource_version=version,
            timeout_seconds=int(min(_MAX_STREAM_S, self._remaining_s() + 1)),
            serialize=False,
            _request_timeout=(CONNECT_TIMEOUT_S, _MAX_STREAM_S),
        )
        # A reader thread lets cancellation take effect between events.
        events: queue.SimpleQueue[Any] = queue.SimpleQueue()
        threading.Thread(target=_forward, args=(stream, events), daemon=True).start()
        try:
            while self._remaining_s() > 0:
                with suppress(queue.Empty):
                    if (event := events.get(timeout=CANCEL_POLL_S)) is None:
                        return
                    yield None if event["type"] == "DELETED" else event["raw_object"]
        finally:
            watch.stop()


def _forward(stream: Iterator[Any], events: queue.SimpleQueue[Any]) -> None:
    with suppress(Exception):  # 410 Gone or a lost connection: the next read reports any lasting error
        for event in stream:
            events.put(event)
    events.put(None)
