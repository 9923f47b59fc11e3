"""Apply Kubernetes objects with server-side apply, in groups that put dependencies first.

All failures within one group are reported together, and later groups are then not applied. Nothing is applied
unless every kind is served by the cluster or defined by a CRD among the objects. Custom resources are applied
once their CRD is established.
"""

import hashlib
import json
from collections.abc import Sequence
from functools import partial
from typing import Any

from kubernetes.dynamic.client import DynamicClient

from forge.errors import OperationFailed
from forge.host.kube import errors
from forge.host.kube.api_client import CONNECT_TIMEOUT_S
from forge.host.kube.api_resources import CRD, ApiResource
from forge.host.kube.apply_order import defined_kinds, group_by_rank
from forge.host.kube.delete import wait_until_deleted
from forge.host.kube.discovery import ResourceDiscovery
from forge.host.kube.labels import label_for_apply
from forge.host.kube.retry import WRITE_BUDGET_S, RetryBudget
from forge.host.kube.session import MAX_SINGLE_GETS, METADATA, METADATA_LIST, ApiSession
from forge.plan.interfaces.kube import ExistingCallback, IntentCallback
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import FIELD_MANAGER, Object, ObjectRef
from forge.plan.values import Owner
from forge.threads import parallel_map

_WORKERS = 8
"""How many requests run in parallel: enough to hide round trips, and few for a small API server."""
_APPLY_TIMEOUT_S = 60.0
_CRD_TIMEOUT_S = 60.0
_CRD_PROPAGATION_S = 10.0
"""For how many seconds an apply is retried if the API server does not serve a just-applied CRD yet.

With several API servers, one may lag behind another that has established the CRD.
"""
_NOT_SERVED = ("could not find the requested resource", "page not found")
_SERVER_METADATA = ("managedFields", "uid", "resourceVersion", "creationTimestamp", "generation", "selfLink")

type _ObjectKey = tuple[ApiResource, str, str]
"""The identity of an object: its API resource, namespace and name."""


class ApplyOperation:
    """Applies a list of objects server-side, in dependency order.

    *sources* gives each object's file and document for error messages, and may be empty.
    """

    def __init__(
        self,
        session: ApiSession,
        discovery: ResourceDiscovery,
        objects: Sequence[Object],
        owner: Owner,
        sources: Sequence[str],
        progress: Progress,
        cancel: Cancel,
    ) -> None:
        self._session = session
        self._discovery = discovery
        self._objects = objects
        self._owner = owner
        self._sources = sources or [""] * len(objects)
        self._progress = progress
        self._cancel = cancel
        self._budget = RetryBudget(WRITE_BUDGET_S, cancel)
        self._applied: dict[int, ObjectRef] = {}
        self._new_kinds = defined_kinds(objects)
        self._live: dict[_ObjectKey, Object] = {}

    def run(self, record_intent: IntentCallback, on_existing: ExistingCallback) -> tuple[ObjectRef, ...]:
        self._check_kinds()
        for indices in group_by_rank(self._objects):
            keys = [self._key(index) for index in indices]
            self._live = self._read_live(keys)
            record_intent(
                tuple(ObjectRef(r.api_version, r.kind, namespace, name) for r, namespace, name in keys)
            )
            for index, key in zip(indices, keys, strict=True):
                if (live := self._live.pop(key, None)) and (live := on_existing(self._objects[index], live)):
                    self._live[key] = live
            if failures := [error for error in parallel_map(self._try_apply, indices, _WORKERS) if error]:
                raise errors.combine(failures, len(self._objects), changed=bool(self._applied))
            if crds := [index for index in indices if self._objects[index].get("kind") == CRD]:
                parallel_map(self._wait_until_established, crds, _WORKERS)
                self._wait_until_served()
        return tuple(self._applied[index] for index in range(len(self._objects)))

    def _check_kinds(self) -> None:
        kinds = [_kind_of(manifest) for manifest in self._objects]
        if unknown := {kind for kind in set(kinds) - self._new_kinds if self._discovery.kind(*kind) is None}:
            served = {r.kind: r.api_version for r in reversed(self._discovery.fetch().resources)}
            failures = [
                errors.unknown_kind(api_version, kind, source, served.get(kind, ""))
                for (api_version, kind), source in zip(kinds, self._sources, strict=True)
                if (api_version, kind) in unknown
            ]
            raise errors.combine(failures, len(self._objects), changed=False)

    def _key(self, index: int) -> _ObjectKey:
        manifest = self._objects[index]
        resource = self._discovery.kind(*_kind_of(manifest))
        if resource is None:
            raise errors.unknown_kind(*_kind_of(manifest), self._sources[index])
        namespace = (
            str(manifest["metadata"].get("namespace") or self._session.namespace)
            if resource.namespaced
            else ""
        )
        return resource, namespace, str(manifest["metadata"]["name"])

    def _read_live(self, keys: Sequence[_ObjectKey]) -> dict[_ObjectKey, Object]:
        """Fetch the metadata of the objects that already exist."""
        names: dict[tuple[ApiResource, str], list[str]] = {}
        for resource, namespace, name in keys:
            names.setdefault((resource, namespace), []).append(name)
        results = parallel_map(lambda scope: self._read_metadata(*scope, names[scope]), list(names), _WORKERS)
        return {
            (*scope, str(live["metadata"]["name"])): live
            for scope, objects in zip(names, results, strict=True)
            for live in objects
            if live
        }

    def _read_metadata(self, resource: ApiResource, namespace: str, names: list[str]) -> list[Object | None]:
        action = f"read {resource.plural}"
        if len(names) > MAX_SINGLE_GETS:
            return self._session.list(resource.path(namespace), action, self._budget, accept=METADATA_LIST)
        paths = (resource.path(namespace, name) for name in names)
        return [self._session.request("GET", path, action, self._budget, accept=METADATA) for path in paths]

    def _try_apply(self, index: int) -> OperationFailed | None:
        try:
            self._applied[index] = self._apply(index)
        except OperationFailed as error:
            return error
        if (count := len(self._applied)) % 50 == 0:
            self._progress(f"applied {count:,} of {len(self._objects):,} objects")
        return None

    def _apply(self, index: int) -> ObjectRef:
        resource, namespace, _ = key = self._key(index)
        live = self._live.get(key)
        if live is not None and live["metadata"].get("deletionTimestamp"):
            # Changes to a terminating object would be lost with it.
            live = wait_until_deleted(self._session, resource, object_ref(live, resource), self._budget)
        body = patch_body(label_for_apply(self._objects[index], self._owner, live), namespace)
        return object_ref(self._send(resource, body, self._sources[index]), resource)

    def _send(self, resource: ApiResource, body: Object, source: str) -> Object:
        send = partial(send_apply, self._session, resource, body)
        action = f"apply {errors.describe(body)}"
        propagation, attempt = RetryBudget(_CRD_PROPAGATION_S, self._cancel), 0
        while True:
            attempt += 1
            try:
                return self._session.call(action, send, self._budget, source=source) or {}
            except OperationFailed as error:
                not_served = any(text in error.why for text in _NOT_SERVED)
                # With several API servers, one may not yet serve a CRD that another has just established. Its
                # custom resources are therefore retried for a few seconds.
                if not (not_served and self._new_kinds and propagation.back_off(attempt)):
                    raise

    def _wait_until_established(self, index: int) -> None:
        resource, _, name = self._key(index)
        action, why = f"apply {CRD} {name}", f"it is not established after {_CRD_TIMEOUT_S:g} s"
        for _attempt in self._session.poll(action, _CRD_TIMEOUT_S, self._cancel):
            crd = self._session.request("GET", resource.path("", name), action, self._budget) or {}
            conditions = {c.get("type"): c for c in (crd.get("status") or {}).get("conditions") or ()}
            if conditions.get("Established", {}).get("status") == "True":
                return
            if conditions.get("NamesAccepted", {}).get("status") == "False":
                why = str(conditions["NamesAccepted"].get("message"))
                break
        raise errors.rejected("apply", f"{CRD} {name}", why, source=self._sources[index])

    def _wait_until_served(self) -> None:
        self._discovery.clear()
        missing = sorted(self._new_kinds)
        for _ in self._session.poll("apply CRDs", _CRD_TIMEOUT_S, self._cancel):
            if not (missing := [kind for kind in missing if self._discovery.kind(*kind) is None]):
                return
        raise errors.unknown_kind(*missing[0], "a CRD that was just applied")


def send_apply(
    session: ApiSession,
    resource: ApiResource,
    body: Object,
    client: DynamicClient,
    *,
    manager: str = FIELD_MANAGER,
    dry_run: bool = False,
) -> Object:
    response = client.server_side_apply(
        resource,
        body,
        name=str(body["metadata"]["name"]),
        field_manager=manager,
        force_conflicts=True,
        query_params=[("fieldValidation", "Strict"), *([("dryRun", "All")] if dry_run else [])],
        serialize=False,
        _request_timeout=(CONNECT_TIMEOUT_S, _APPLY_TIMEOUT_S),
    )
    return session.parse(response)


def _kind_of(manifest: Object) -> tuple[str, str]:
    return str(manifest.get("apiVersion")), str(manifest.get("kind"))


def patch_body(manifest: Object, namespace: str) -> dict[str, Any]:
    """Return a manifest as the body of a server-side apply, with *namespace* set.

    Server-written metadata such as uid and resourceVersion, which an exported object carries, is dropped.
    """
    metadata = {k: v for k, v in manifest["metadata"].items() if k not in (*_SERVER_METADATA, "namespace")}
    return {**manifest, "metadata": {**metadata, **({"namespace": namespace} if namespace else {})}}


def object_ref(live: Object, resource: ApiResource) -> ObjectRef:
    """Return the reference that Forge records for a live Kubernetes object.

    Besides its identity, it has the uid, the generation, and the fields that Forge's field manager owns,
    which reveal later drift.
    """
    metadata = live.get("metadata") or {}
    owned = [
        entry.get("fieldsV1")
        for entry in metadata.get("managedFields") or ()
        if entry.get("manager") == FIELD_MANAGER and entry.get("operation") == "Apply"
    ]
    return ObjectRef(
        resource.api_version,
        resource.kind,
        str(metadata.get("namespace", "")),
        str(metadata.get("name", "")),
        str(metadata.get("uid", "")),
        int(metadata.get("generation") or 0),
        hashlib.sha256(json.dumps(owned, sort_keys=True).encode()).hexdigest()[:16] if owned else "",
        field_sets=tuple(filter(None, owned)),
    )
