"""The Kubernetes client with which Forge applies, reads, watches and deletes objects in one cluster."""

import hashlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from kubernetes.dynamic.client import DynamicClient

from forge.errors import OperationFailed
from forge.host.kube import errors, streams
from forge.host.kube.api_resources import ApiResource, split
from forge.host.kube.apply import ApplyOperation, object_ref, patch_body, send_apply
from forge.host.kube.delete import DeleteOperation
from forge.host.kube.discovery import ResourceDiscovery
from forge.host.kube.namespace_contents import list_user_objects
from forge.host.kube.retry import WRITE_BUDGET_S, RetryBudget
from forge.host.kube.session import METADATA, METADATA_LIST, ApiSession
from forge.host.kube.watch import ObjectWatch
from forge.plan.data_safety.ownership import MANAGED
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.kube import ExistingCallback, IntentCallback, LogQuery
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import FIELD_MANAGER, Object, ObjectRef
from forge.plan.values import Owner
from forge.threads import parallel_map

_ENDPOINT_ID = "endpoint-"
_IDENTITY_BUDGET_S = 0.5
"""How long the lookup of a cluster's identity retries. It is short because `status` waits for it."""


def open_kube(access: ClusterAccess, name: str = "") -> KubernetesClient:
    """Create a client that connects on first use. *name* is the cluster's name in error messages.

    Raises FG0751 for an unusable kubeconfig, and FG0741 or FG0753 for its credential plugin.
    """
    return KubernetesClient(
        ApiSession(name or access.context, access.kubeconfig, access.context), access.identity
    )


class KubernetesClient:
    """Thread-safe client for the API of one cluster."""

    def __init__(self, session: ApiSession, known_identity: str = "") -> None:
        self._known_identity = known_identity
        self._session = session
        self._discovery = ResourceDiscovery(session)

    def close(self) -> None:
        """Close idle connections. The client stays usable."""
        self._session.close()

    @property
    def namespace(self) -> str:
        return self._session.namespace

    def identity(self) -> str:
        """Return the cluster's id: the uid of its kube-system namespace, or a hash of its API endpoint.

        The hash is used if the user may not read that namespace. A lab that has stored one of the two forms
        keeps using it, so that a change of permissions does not look like another cluster. If it stored the
        uid and may no longer read it, the request raises an error.
        """
        path, budget = "/api/v1/namespaces/kube-system", RetryBudget(_IDENTITY_BUDGET_S)
        by_endpoint = self._known_identity.startswith(_ENDPOINT_ID)
        ignore = (403,) if by_endpoint or not self._known_identity else ()
        found = self._session.request(
            "GET", path, "read Namespace kube-system", budget, ignore=ignore, _request_timeout=5.0
        )
        if found is None:
            # A 403 for kube-system may also mean that the user is anonymous. `/api` is open to every
            # authenticated user, so this request raises an error only in that case.
            self._session.request("GET", "/api", "use its API", budget, ignore=())
        if found is None or by_endpoint:
            return _ENDPOINT_ID + hashlib.sha256(self._session.endpoint).hexdigest()[:32]
        return str(found["metadata"]["uid"])

    def resolve(self, resource: str, namespace: str) -> ObjectRef | None:
        type_name, name = split(resource)
        found = self._discovery.resolve(type_name)
        if found is None:
            return None
        return ObjectRef(found.api_version, found.kind, namespace if found.namespaced else "", name)

    def dry_run(self, manifest: Object, manager: str) -> Object:
        return self._apply_one(manifest, manager, None)

    def apply_as(self, manifest: Object, manager: str) -> Object:
        return self._apply_one(manifest, manager, RetryBudget(WRITE_BUDGET_S))

    def _apply_one(self, manifest: Object, manager: str, write_budget: RetryBudget | None) -> Object:
        ref = ObjectRef.of(manifest, self.namespace)
        resource = self._discovery.kind(ref.api_version, ref.kind)
        if resource is None:
            raise errors.unknown_kind(ref.api_version, ref.kind)
        body = patch_body(manifest, ref.namespace if resource.namespaced else "")
        send = partial(send_apply, self._session, resource, body, manager=manager, dry_run=not write_budget)
        return self._session.call(f"apply {ref}", send, write_budget) or {}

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
        return ApplyOperation(self._session, self._discovery, objects, owner, places, progress, cancel).run(
            intend, on_existing
        )

    def get(self, api_version: str, kind: str, namespace: str, name: str) -> Object | None:
        resource = self._discovery.kind(api_version, kind)
        if resource is None:
            return None
        where = resource.path(namespace or self.namespace, name)
        return self._session.request("GET", where, f"read {errors.format_name(kind, namespace, name)}")

    def find(self, resource: str, namespace: str | None, *, selector: str = "") -> tuple[Object, ...]:
        type_name, name = split(resource)
        api_resource = self._discovery.resolve(type_name)
        if api_resource is None:
            return ()
        where = (namespace or self.namespace) if api_resource.namespaced else ""
        if name:
            found = self._session.request("GET", api_resource.path(where, name), f"read {resource}")
            return () if found is None else (_with_type(found, api_resource),)
        items = self._session.list(
            api_resource.path(where), f"list {resource}", label_selector=selector or None
        )
        return tuple(_with_type(item, api_resource) for item in items)

    def select(self, resource: str, namespace: str, *, fields: str = "") -> tuple[Object, ...]:
        found = self._discovery.resolve(resource)
        if found is None:
            return ()
        items = self._session.list(found.path(namespace), f"list {resource}", field_selector=fields or None)
        return tuple(_with_type(item, found) for item in items)

    def observe(self, refs: Collection[ObjectRef]) -> Mapping[ObjectRef, ObjectRef]:
        kinds: dict[tuple[str, str, str], list[ObjectRef]] = {}
        for ref in refs:
            kinds.setdefault((ref.api_version, ref.kind, ref.namespace), []).append(ref)
        group = [(kind, tuple(members)) for kind, members in kinds.items()]
        found = parallel_map(self._observe_kind, group, 4)
        return {ref: live for part in found for ref, live in part.items()}

    def _observe_kind(
        self, group: tuple[tuple[str, str, str], tuple[ObjectRef, ...]]
    ) -> dict[ObjectRef, ObjectRef]:
        (api_version, kind, namespace), refs = group
        resource = self._discovery.kind(api_version, kind)
        if resource is None:
            return {}
        live: dict[tuple[str, str], ObjectRef] = {}
        # One list replaces many reads. An object that it lacks, as when its labels were removed or listing is
        # forbidden, is read on its own below.
        if len(refs) > 1:
            listed = self._session.list(
                resource.path(namespace),
                f"list {kind}",
                accept=METADATA_LIST,
                ignore=(403, 404),
                label_selector=f"{MANAGED}=true",
            )
            for item in listed:
                live_ref = object_ref(item, resource)
                live[live_ref.namespace, live_ref.name] = live_ref
        for ref in refs:
            if (ref.namespace, ref.name) not in live:
                path = resource.path(ref.namespace, ref.name)
                single = self._session.request("GET", path, f"read {errors.describe(ref)}", accept=METADATA)
                if single is not None:
                    live[ref.namespace, ref.name] = object_ref(single, resource)
        return {ref: live[ref.namespace, ref.name] for ref in refs if (ref.namespace, ref.name) in live}

    def delete(
        self,
        refs: Collection[ObjectRef],
        *,
        owner: Owner | None = None,
        grace_s: int | None = None,
        cancel: Cancel,
    ) -> tuple[ObjectRef, ...]:
        return DeleteOperation(self._session, self._discovery, owner, cancel, grace_s).run(refs)

    def watch(
        self, api_version: str, kind: str, namespace: str, name: str, *, cancel: Cancel, timeout_s: float
    ) -> Iterator[Object | None]:
        ref = ObjectRef(api_version, kind, namespace, name)
        return ObjectWatch(self._session, self._discovery, ref, cancel, timeout_s).run()

    def namespace_contents(self, namespace: str, selector: str = "") -> tuple[ObjectRef, ...]:
        return list_user_objects(self._session, self._discovery, namespace, selector)

    def events(self, namespace: str, kind: str, name: str) -> tuple[str, ...]:
        fields = f"involvedObject.kind={kind},involvedObject.name={name}"
        path = f"/api/v1/namespaces/{namespace or 'default'}/events"
        found = self._session.list(path, f"list events of {name}", field_selector=fields)
        return tuple(map(_format_event, sorted(found, key=_event_time)))[-_MAX_EVENTS:]

    def pod_log(
        self, namespace: str, name: str, *, container: str = "", tail: int = 20, previous: bool = False
    ) -> tuple[str, ...]:
        query = {"tailLines": str(tail), **({"container": container} if container else {})}
        if previous:
            query["previous"] = "true"
        path = f"/api/v1/namespaces/{namespace}/pods/{name}/log"
        action = f"read the log of Pod {namespace}/{name}"

        def read(client: DynamicClient) -> bytes:
            options = {"query_params": list(query.items()), "header_params": {"Accept": "*/*"}}
            return bytes(client.request("GET", path, serialize=False, **options).data)

        log = self._session.call(action, read) or b""
        return tuple(log.decode("utf-8", "replace").splitlines()[-tail:])

    def timed_log(self, query: LogQuery) -> Iterator[tuple[float, str]]:
        return streams.timed_log(self._session, query)

    def pod_changes(self, namespace: str) -> Iterator[tuple[Object, bool]]:
        return streams.pod_changes(self._session, namespace)

    def job_changes(self, namespace: str, cancel: Cancel) -> Iterator[Object]:
        return streams.job_changes(self._session, namespace, cancel)

    def patch(
        self, api_version: str, kind: str, namespace: str, name: str, change: Object, *, sub: str = ""
    ) -> Object:
        action = f"patch {errors.format_name(kind, namespace, name)}"
        resource = self._discovery.kind(api_version, kind)
        if resource is None:
            raise errors.unknown_kind(api_version, kind)
        patched = self._session.request(
            "PATCH",
            resource.path(namespace or self.namespace, name, sub),
            action,
            RetryBudget(WRITE_BUDGET_S),
            ignore=(),
            body=change,
            content_type="application/merge-patch+json",
            field_manager=FIELD_MANAGER,
        )
        return patched or {}

    def patch_as(
        self, ref: ObjectRef, change: Object | Sequence[Any], manager: str, *, dry_run: bool
    ) -> Object:
        resource = self._discovery.kind(ref.api_version, ref.kind)
        if resource is None:
            raise errors.unknown_kind(ref.api_version, ref.kind)

        def send(form: str, ignore: Collection[int] = ()) -> Object | None:
            return self._session.request(
                "PATCH",
                resource.path(ref.namespace, ref.name),
                f"patch {ref}",
                None if dry_run else RetryBudget(WRITE_BUDGET_S),
                ignore=ignore,
                retries_conflicts=False,  # the change may name a resourceVersion, which stays outdated
                body=change,
                content_type=f"application/{form}+json",
                field_manager=manager,
                dry_run="All" if dry_run else None,
                query_params=[("fieldValidation", "Strict")],
            )

        if not isinstance(change, dict):
            return send("json-patch") or {}
        # A custom resource answers 415, "unsupported media type".
        return send("strategic-merge-patch", ignore=(415,)) or send("merge-patch") or {}

    def token(self, namespace: str, service_account: str, lifetime_s: float) -> str:
        action = f"create a token for ServiceAccount {namespace}/{service_account}"
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{service_account}/token"
        body = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {"expirationSeconds": max(_MIN_TOKEN_LIFETIME_S, int(lifetime_s))},
        }
        found = self._session.request("POST", path, action, RetryBudget(10.0), body=body)
        if found is None:
            raise _no_account(namespace, service_account)
        return str(found["status"]["token"])


_MAX_EVENTS = 10
_MIN_TOKEN_LIFETIME_S = 600
"""The shortest token lifetime that Kubernetes accepts in a TokenRequest."""


def _no_account(namespace: str, service_account: str) -> OperationFailed:
    return OperationFailed(
        "FG0749",
        f"there is no ServiceAccount {namespace}/{service_account}",
        why="a token can only be issued for an existing ServiceAccount",
        hint="apply it in an earlier step",
    )


def _with_type(item: Object, resource: ApiResource) -> Object:
    """Add apiVersion and kind, which list items lack."""
    return {**item, "apiVersion": resource.api_version, "kind": resource.kind}


def _event_time(event: Mapping[str, Any]) -> str:
    series = event.get("series") or {}
    return str(
        series.get("lastObservedTime")
        or event.get("lastTimestamp")
        or event.get("eventTime")
        or (event.get("metadata") or {}).get("creationTimestamp")
        or ""
    )


def _format_event(event: Mapping[str, Any]) -> str:
    count = (event.get("series") or {}).get("count") or event.get("count") or 1
    text = f"{event.get('reason', '')}: {str(event.get('message', '')).strip()}"
    return text if count in (0, 1) else f"{text} ({count} times)"
