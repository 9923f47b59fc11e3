"""Interface to the Kubernetes API of one cluster."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any, Protocol

from forge.errors import OperationFailed
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import Object, ObjectRef
from forge.plan.values import Owner
from praxis_frozen import Frozen

type IntentCallback = Callable[[tuple[ObjectRef, ...]], None]
"""A callback that records Kubernetes objects before they are created. If it raises, they are not sent."""

type ExistingCallback = Callable[[Object, Object], Object | None]
"""Called with a manifest and the live object's metadata, just before an existing object is applied.

It may change the live object, and returns that object as it is afterwards.
"""

FORBIDDEN = "FG0755"
"""The error code of a request that the cluster does not authorize."""


class LogQuery(Frozen):
    """A request for part of a container's log.

    Attributes:
        since: Unix seconds.
        previous: Read the log of the run before the container's last restart.
    """

    namespace: str
    pod: str
    container: str
    tail: int | None = None
    since: float = 0.0
    previous: bool = False
    follow: bool = False


class Kube(Protocol):
    """The Kubernetes API of one cluster.

    Calls raise OperationFailed with the object, verb and server message. Transient errors (unreachable
    server or webhook, 429, 5xx) are marked as retryable.
    """

    @property
    def namespace(self) -> str:
        """The namespace of the kubeconfig context, or `default`."""
        ...

    def resolve(self, resource: str, namespace: str) -> ObjectRef | None:
        """Turn a kubectl-style name such as `deploy/web` into a reference, or None for an unknown type.

        For a bare type such as `deploy`, the reference's name is empty.
        """
        ...

    def dry_run(self, manifest: Object, manager: str) -> Object:
        """Return the object that a server-side apply by this field manager would store."""
        ...

    def apply_as(self, manifest: Object, manager: str) -> Object:
        """Server-side apply one object as this field manager, without owner labels, and return it."""
        ...

    def identity(self) -> str:
        """Return the UID of kube-system or, without the right to read it, a hash of the API's URL and CA."""
        ...

    def apply(
        self,
        objects: Sequence[Object],
        *,
        owner: Owner,
        places: Sequence[str] = (),
        intend: IntentCallback = lambda _: None,
        on_existing: ExistingCallback = lambda _, live: live,
        progress: Progress,
        cancel: Cancel,
    ) -> tuple[ObjectRef, ...]:
        """Server-side apply the objects with owner labels, forcing conflicts. Returns refs in input order.

        Objects are sent in phases, a few at a time: CRDs and namespaces; accounts, roles, configuration and
        Services; workloads; custom resources, once their CRD is established; webhooks. `intend` receives
        each phase's refs (without UIDs) before it is sent. `places` gives each object's source for errors.
        Transient errors are retried for two minutes. One OperationFailed reports all failures of a phase,
        and later phases are skipped.
        """
        ...

    def get(self, api_version: str, kind: str, namespace: str, name: str) -> Object | None:
        """Return the object, or None if it or its kind does not exist."""
        ...

    def find(self, resource: str, namespace: str | None, *, selector: str = "") -> tuple[Object, ...]:
        """Find objects by a kubectl-style name: `deploy/web`, `widgets.example.org/x` or `pods`.

        A namespace of None means the default one. An unknown kind yields no objects.
        """
        ...

    def select(self, resource: str, namespace: str, *, fields: str = "") -> tuple[Object, ...]:
        """List the objects of a resource type that match a field selector. An empty namespace means all."""
        ...

    def observe(self, refs: Collection[ObjectRef]) -> Mapping[ObjectRef, ObjectRef]:
        """Map each ref whose object still exists to a ref with its current UID and generation."""
        ...

    def delete(
        self,
        refs: Collection[ObjectRef],
        *,
        owner: Owner | None = None,
        grace_s: int | None = None,
        cancel: Cancel,
    ) -> tuple[ObjectRef, ...]:
        """Delete objects and their dependents, wait until they are gone, and return those that existed.

        With `owner`, objects without its labels are kept. A ref with a UID matches only that object.
        `grace_s` overrides a pod's grace period; 0 removes the pod object immediately.
        """
        ...

    def watch(
        self, api_version: str, kind: str, namespace: str, name: str, *, cancel: Cancel, timeout_s: float
    ) -> Iterator[Object | None]:
        """Yield the object now and after each change, or None while it does not exist.

        The watch reconnects by itself until the timeout or a cancel.
        """
        ...

    def namespace_contents(self, namespace: str, selector: str = "") -> tuple[ObjectRef, ...]:
        """List the objects of all kinds that users or their controllers have put into a namespace.

        Kubernetes' default objects, terminating objects and telemetry such as Events are left out. Raises
        OperationFailed if a kind cannot be listed, since the result would be incomplete.
        """
        ...

    def events(self, namespace: str, kind: str, name: str) -> tuple[str, ...]:
        """The latest events about an object, oldest first, one line each."""
        ...

    def pod_log(
        self, namespace: str, name: str, *, container: str = "", tail: int = 20, previous: bool = False
    ) -> tuple[str, ...]:
        """Last log lines of a pod; with `previous`, from before its last restart."""
        ...

    def timed_log(self, query: LogQuery) -> Iterator[tuple[float, str]]:
        """Yield each line of a container's log with its Unix time, until the log or the connection ends."""
        ...

    def pod_changes(self, namespace: str) -> Iterator[tuple[Object, bool]]:
        """Watch a namespace's pods: yield each existing pod, and then a pod each time that it changes.

        Each comes with a flag that is True if the pod was deleted. The watch ends with the connection.
        """
        ...

    def job_changes(self, namespace: str, cancel: Cancel) -> Iterator[Object]:
        """Yield every Job and then each new version, until the watch breaks or soon after a cancel."""
        ...

    def patch(
        self, api_version: str, kind: str, namespace: str, name: str, change: Object, *, sub: str = ""
    ) -> Object:
        """Merge-patch the object, or a subresource such as `scale`, and return the result."""
        ...

    def patch_as(
        self, ref: ObjectRef, change: Object | Sequence[Any], manager: str, *, dry_run: bool
    ) -> Object:
        """Patch an object as `kubectl patch` does, and return the result. An unknown field is an error.

        A list is a JSON patch. A mapping is a strategic patch, or a merge patch if the kind has none.
        """
        ...

    def token(self, namespace: str, service_account: str, lifetime_s: float) -> str:
        """Request a ServiceAccount token. The cluster may shorten its lifetime."""
        ...


type KubeOpener = Callable[[str], Kube]
"""Returns a cluster's API client by cluster name, connecting on first use."""


def read_namespace(kube: Kube, name: str) -> Object | None:
    """Return the Namespace, or None if it is missing. If reading it is forbidden, assume that it exists."""
    try:
        return kube.get("v1", "Namespace", "", name)
    except OperationFailed as error:
        if error.code != FORBIDDEN:
            raise
        return {"metadata": {"name": name}}
