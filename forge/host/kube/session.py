"""Call one cluster through a DynamicClient, with retries, cancellation and credential renewal."""

import json
import threading
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from kubernetes.client import ApiException
from kubernetes.dynamic.client import DynamicClient
from kubernetes.dynamic.discovery import LazyDiscoverer
from urllib3.exceptions import HTTPError, ProtocolError, ReadTimeoutError

from forge.errors import ForgeError, Interrupted
from forge.host.kube import errors, exec_plugin, kubeconfig
from forge.host.kube.api_client import ContextApiClient, connection_failure
from forge.host.kube.retry import ApiFailure, RetryBudget
from forge.plan.interfaces.progress import Cancel
from forge.threads import CallAbandoned, call_until

METADATA = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json"
METADATA_LIST = METADATA.replace("Metadata;", "MetadataList;", 1)
MAX_SINGLE_GETS = 3
"""The most objects of one kind that are fetched one by one. More are fetched with one list."""
_PAGE_SIZE = 500
_READ_BUDGET_S = 3.0


class _UncachedDiscoverer(LazyDiscoverer):
    """An API discoverer for DynamicClient that sends no requests when created, and keeps no cache file.

    The library's cache file would still describe the old cluster after a cluster was recreated.
    """

    def __init__(self, client: DynamicClient, _cache_file: object) -> None:
        self.client = client


class ApiSession:
    """A thread-safe connection to one cluster. *cluster* is its name in error messages."""

    def __init__(self, cluster: str, path: Path, context: str) -> None:
        """Load the kubeconfig context and build the client.

        Raises FG0751 for an unusable kubeconfig, and FG0741 or FG0753 for its credential plugin.
        """
        self.cluster = cluster
        self._path = path
        self._context = context
        self._lock = threading.Lock()
        self._connect()

    def _connect(self, rejected: exec_plugin.ExecCredential | None = None) -> None:
        version = _file_version(self._path)
        try:
            context = kubeconfig.read(self._path, self._context)
            if credential := exec_plugin.get_credential(context, rejected):
                context = replace(context, user={**context.user, **credential.user})
            self._client = DynamicClient(ContextApiClient(context), discoverer=_UncachedDiscoverer)
        except kubeconfig.InvalidKubeconfig as error:
            raise errors.unusable_kubeconfig(self._path, str(error)) from None
        self.namespace = context.namespace or "default"
        self.endpoint = context.server.encode() + context.ca
        self._version, self._credential = version, credential
        self._is_renewable = bool(credential or context.user.get("tokenFile"))

    def client(self) -> DynamicClient:
        """Return the DynamicClient, after rebuilding it if its credential expired or the kubeconfig changed.

        If the changed kubeconfig cannot be loaded, the old client is returned.
        """
        with self._lock:
            if self._credential is not None and self._credential.is_expired:
                self._connect()
            elif _file_version(self._path) != self._version:
                # While a cluster is being recreated, its kubeconfig is missing or unusable. The old client is
                # kept until the new file can be loaded.
                with suppress(ForgeError):
                    self._connect()
            return self._client

    def _renew(self, rejected: DynamicClient) -> bool:
        with self._lock:
            if self._client is rejected and self._is_renewable:
                self._connect(self._credential)
        return self.client() is not rejected

    def close(self) -> None:
        self._client.client.close()

    def call[T](
        self,
        action: str,
        operation: Callable[[DynamicClient], T],
        budget: RetryBudget | None = None,
        *,
        ignore: Collection[int] = (),
        source: str = "",
        retries_conflicts: bool = True,
    ) -> T | None:
        """Run an idempotent *operation*, retrying transient failures. Return None for a status in *ignore*.

        Errors quote *action* (`apply Deployment shop/web`) and *source* (the manifest). Raises FG0730
        without a response, FG0755 for a 401 or a missing permission, FG0735 for other rejections, and
        Interrupted.
        """
        budget = budget or RetryBudget(_READ_BUDGET_S)
        attempt, renewed = 0, False
        while True:
            attempt += 1
            client = self.client()
            try:
                result = call_until(partial(operation, client), budget.cancel.is_set)
            except CallAbandoned:
                raise self.interrupted(action) from None
            except (ApiException, HTTPError, OSError) as error:
                failure = _failure(error)
            else:
                budget.reset()
                return result
            if failure.status == 401 and not renewed and self._renew(client):
                renewed = True
            elif (failure.status == 409 and not retries_conflicts) or not (
                failure.is_transient and budget.back_off(attempt, failure)
            ):
                break
        if failure.is_transient and budget.cancel.is_set():
            raise self.interrupted(action)
        if failure.status in ignore:
            return None
        raise errors.request_failed(self.cluster, action, failure, source)

    def request(
        self,
        method: str,
        path: str,
        action: str,
        budget: RetryBudget | None = None,
        *,
        accept: str = "application/json",
        ignore: Collection[int] = (404,),
        retries_conflicts: bool = True,
        **options: Any,
    ) -> dict[str, Any] | None:
        """Send an API request with retries, and return its JSON response, or None for a status in *ignore*.

        *options* are passed to DynamicClient.request.
        """

        def send(client: DynamicClient) -> dict[str, Any]:
            headers = {"Accept": accept}
            return self.parse(client.request(method, path, header_params=headers, serialize=False, **options))

        return self.call(action, send, budget, ignore=ignore, retries_conflicts=retries_conflicts)

    def list(self, path: str, action: str, budget: RetryBudget | None = None, **options: Any) -> list[Any]:
        """List an API collection, following all pages, and return its items. A 404 gives an empty list."""
        items: list[Any] = []
        token = None
        while True:
            page = (
                self.request("GET", path, action, budget, limit=_PAGE_SIZE, _continue=token, **options) or {}
            )
            items += page.get("items") or ()
            if not (token := (page.get("metadata") or {}).get("continue")):
                return items

    def parse(self, response: Any) -> dict[str, Any]:
        """Read a JSON object from a raw response. Raises FG0730 for anything else."""
        with suppress(ValueError):
            if isinstance(document := json.loads(response.data), dict):
                return document
        raise errors.unreachable(self.cluster, f"the HTTP {response.status} response is not a JSON object")

    def poll(self, action: str, timeout_s: float, cancel: Cancel) -> Iterator[None]:
        """Yield once for each attempt of a polling loop, with growing pauses, until *timeout_s* has passed.

        Raises Interrupted when cancelled, with *action* in its message.
        """
        deadline, delay = time.monotonic() + timeout_s, 0.02
        while time.monotonic() <= deadline:
            yield
            if cancel.wait(delay):
                raise self.interrupted(action)
            delay = min(delay * 2, 1.0)

    def interrupted(self, action: str) -> Interrupted:
        return Interrupted("FG0757", f"{action} in cluster {self.cluster} was stopped", signal_number=2)


def _failure(error: Exception) -> ApiFailure:
    if isinstance(error, ApiException) and error.status:
        return ApiFailure.from_response(error)
    return ApiFailure(
        0, connection_failure(error), connected=isinstance(error, ReadTimeoutError | ProtocolError)
    )


def _file_version(path: Path) -> tuple[int, int, int] | None:
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_ino, status.st_mtime_ns, status.st_size
