"""Read responses that may never end: a followed log, and a watch of pods or Jobs."""

import json
import time
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

from kubernetes.dynamic.client import DynamicClient
from urllib3.exceptions import HTTPError

from forge.errors import OperationFailed
from forge.host.kube.api_client import CONNECT_TIMEOUT_S
from forge.host.kube.session import ApiSession
from forge.plan.interfaces.kube import LogQuery
from forge.plan.interfaces.progress import Cancel
from forge.plan.objects import Object

_FOLLOW_IDLE_S = 300
_READ_IDLE_S = 30
_JOB_WATCH_S = 5
"""The length of one watch request for Jobs, in seconds.

It is short because cancellation is noticed only between two requests.
"""


def pod_changes(session: ApiSession, namespace: str) -> Iterator[tuple[Object, bool]]:
    path = f"/api/v1/namespaces/{namespace}/pods" if namespace else "/api/v1/pods"
    for event in _events(session, path, {}, "watch pods"):
        yield event["object"], event["type"] == "DELETED"


def job_changes(session: ApiSession, namespace: str, cancel: Cancel) -> Iterator[Object]:
    """Yield the existing Jobs, and then each Job that changes, until *cancel* is set or the watch breaks.

    Each watch request resumes at the version where the last one ended, so no change is missed.
    """
    path = f"/apis/batch/v1/namespaces/{namespace}/jobs" if namespace else "/apis/batch/v1/jobs"
    listed = session.request("GET", path, "list jobs", ignore=()) or {}
    for item in listed.get("items") or ():
        yield {**item, "apiVersion": "batch/v1", "kind": "Job"}
    query = {"timeoutSeconds": str(_JOB_WATCH_S), "resourceVersion": listed["metadata"]["resourceVersion"]}
    while not cancel.is_set():
        began = time.monotonic()
        for event in _events(session, path, query, "watch jobs"):
            query["resourceVersion"] = event["object"]["metadata"]["resourceVersion"]
            yield event["object"]
        # A watch that ends early has broken, or its resourceVersion has expired. Repeating it would spin.
        if time.monotonic() - began < _JOB_WATCH_S / 2:
            return


def _events(session: ApiSession, path: str, query: Mapping[str, str], action: str) -> Iterator[Object]:
    for line in _lines(session, path, {"watch": "true", **query}, action, _FOLLOW_IDLE_S):
        try:
            event = json.loads(line)
        except ValueError:  # the connection broke within a line
            return
        if event["type"] == "ERROR":
            return
        yield event


def timed_log(session: ApiSession, query: LogQuery) -> Iterator[tuple[float, str]]:
    options = {"container": query.container, "timestamps": "true"}
    if query.tail is not None:
        options["tailLines"] = str(query.tail)
    if query.since > 0:
        options["sinceTime"] = f"{datetime.fromtimestamp(query.since, UTC):%Y-%m-%dT%H:%M:%SZ}"
    if query.previous:
        options["previous"] = "true"
    if query.follow:
        options["follow"] = "true"
    path = f"/api/v1/namespaces/{query.namespace}/pods/{query.pod}/log"
    action = f"read the log of Pod {query.namespace}/{query.pod}"
    for line in _lines(session, path, options, action, _FOLLOW_IDLE_S if query.follow else _READ_IDLE_S):
        stamp, _, text = line.partition(" ")
        try:
            at = datetime.fromisoformat(stamp).timestamp()
        except ValueError:  # the kubelet's own remark that the container is gone
            continue
        if at > query.since:  # the server compares whole seconds
            yield at, text


def _lines(
    session: ApiSession, path: str, query: Mapping[str, str], action: str, idle_s: float
) -> Iterator[str]:
    """Yield the lines of a streamed GET response until it ends or breaks.

    Status 400 and 404 yield nothing, because the API answers so for a container that has no log. A broken
    connection raises OperationFailed FG0730, except for a watch or a followed log, which the caller resumes.
    """

    def send(client: DynamicClient) -> Any:
        return client.request(
            "GET",
            path,
            query_params=list(query.items()),
            header_params={"Accept": "*/*"},
            serialize=False,
            _request_timeout=(CONNECT_TIMEOUT_S, idle_s),
        )

    response = session.call(action, send, ignore=(400, 404))
    if response is None:
        return
    try:
        with response:
            for line in response:
                yield line.decode("utf-8", "replace").removesuffix("\n")
    except (HTTPError, OSError) as error:
        is_resumed = "follow" in query or "watch" in query  # the caller asks again for what it has missed
        if not is_resumed:
            raise OperationFailed("FG0730", f"cannot {action} to its end", why=str(error)) from None
