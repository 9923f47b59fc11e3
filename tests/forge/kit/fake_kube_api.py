"""An in-memory Kube adapter with fault injection.

A FakeCluster holds the state and outlives each FakeKube, as a real cluster outlives a command. It serves the
built-in kinds and applied CRDs. Controllers act instantly: Deployments become available, Services get
addresses (from the pool for LoadBalancers) and service accounts get tokens.
"""

import copy
import itertools
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address
from typing import Any

from forge.host.kube import errors
from forge.host.kube.api_resources import BUILTIN, CRD, ApiResource, ResourceIndex, split
from forge.host.kube.labels import label_for_apply
from forge.host.kube.namespace_contents import is_default_or_terminating
from forge.plan.data_safety.ownership import is_owned
from forge.plan.interfaces.kube import IntentCallback
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import Object, ObjectRef
from forge.plan.values import Owner

Id = tuple[str, str, str, str]
"""api_version, kind, namespace, name."""


@dataclass
class FakeCluster:
    """The state of one fake cluster.

    before, after: hooks called around each change with its name, such as `apply Deployment shop/web`; tests
    raise errors from them. down: the API is unreachable. pool: the first LoadBalancer address. lazy: disables
    controllers, so statuses stay as tests set them. reads: read requests, in order.
    """

    uid: str = "fake-cluster"
    down: bool = False
    lazy: bool = False
    pool: str = "10.0.0.100"
    before: Callable[[str], None] = lambda _: None
    after: Callable[[str], None] = lambda _: None
    objects: dict[Id, Object] = field(default_factory=dict)
    events: dict[Id, list[str]] = field(default_factory=dict)
    logs: dict[tuple[str, str], list[str]] = field(default_factory=dict)
    changed: threading.Condition = field(default_factory=threading.Condition)
    numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))

    def __post_init__(self) -> None:
        for name in ("default", "kube-system"):
            self.put(_object("v1", "Namespace", "", name, {}))
        self.objects["v1", "Namespace", "", "kube-system"]["metadata"]["uid"] = self.uid

    def put(self, thing: Object) -> Object:
        """Store an object including its status, and return the stored object."""
        with self.changed:
            stored = copy.deepcopy(thing)
            key = _id(stored)
            old = self.objects.get(key)
            meta = stored.setdefault("metadata", {})
            meta["uid"] = old["metadata"]["uid"] if old else f"uid-{next(self.numbers)}"
            generation = old["metadata"]["generation"] if old else 1
            bumped = old is not None and _content(old) != _content(stored)
            meta["generation"] = generation + bumped
            self.objects[key] = stored
            self.changed.notify_all()
            return stored

    def drop(self, key: Id) -> None:
        with self.changed:
            self.objects.pop(key, None)
            if key[1] == "Namespace":
                for inner in [k for k in self.objects if k[2] == key[3]]:
                    del self.objects[inner]
            self.changed.notify_all()

    @property
    def index(self) -> ResourceIndex:
        custom = [
            ApiResource(
                crd["spec"]["group"],
                version["name"],
                crd["spec"]["names"]["kind"],
                crd["spec"]["names"]["plural"],
                crd["spec"]["names"].get("singular", crd["spec"]["names"]["kind"].lower()),
                tuple(crd["spec"]["names"].get("shortNames", ())),
                namespaced=crd["spec"]["scope"] == "Namespaced",
            )
            for key, crd in self.objects.items()
            if key[1] == CRD
            for version in crd["spec"]["versions"]
        ]
        return ResourceIndex((*BUILTIN.resources, *custom))

    def inventory(self) -> set[str]:
        """List the names of all objects that a new cluster would not have."""
        fresh = {("Namespace", "default"), ("Namespace", "kube-system")}
        return {
            errors.format_name(kind, namespace, name)
            for _, kind, namespace, name in self.objects
            if (kind, name) not in fresh
        }


class FakeKube:
    """A Kube adapter backed by a FakeCluster."""

    def __init__(self, cluster: FakeCluster, name: str = "fake") -> None:
        self.cluster = cluster
        self.name = name

    namespace = "default"

    def resolve(self, resource: str, namespace: str) -> ObjectRef | None:
        word, name = split(resource)
        known = self.cluster.index.resolve(word)
        return known and ObjectRef(known.api_version, known.kind, namespace if known.namespaced else "", name)

    def identity(self) -> str:
        self._reach()
        return str(self.cluster.objects["v1", "Namespace", "", "kube-system"]["metadata"]["uid"])

    def apply(
        self,
        objects: Sequence[Object],
        *,
        owner: Owner,
        places: Sequence[str] = (),
        intend: IntentCallback = lambda _: None,
        on_existing=lambda _, live: live,
        progress: Progress,
        cancel: Cancel,
    ) -> tuple[ObjectRef, ...]:
        refs: dict[int, ObjectRef] = {}
        first = [i for i, o in enumerate(objects) if o.get("kind") in (CRD, "Namespace")]
        rest = [i for i in range(len(objects)) if i not in first]
        for index in (*first, *rest):
            intend((self._intended(objects[index]),))
            if live := self.get(*self._intended(objects[index]).address):
                on_existing(objects[index], live)
            where = places[index] if places else ""
            refs[index] = self._apply(objects[index], owner, where)
        return tuple(refs[i] for i in range(len(objects)))

    def _intended(self, thing: Object) -> ObjectRef:
        known = self.cluster.index.kind(str(thing.get("apiVersion")), str(thing.get("kind")))
        return ObjectRef(*_id(thing if known is None else _placed(thing, known)))

    def _apply(self, thing: Object, owner: Owner, where: str) -> ObjectRef:
        resource = self.cluster.index.kind(str(thing.get("apiVersion")), str(thing.get("kind")))
        if resource is None:
            raise errors.unknown_kind(str(thing.get("apiVersion")), str(thing.get("kind")), where)
        thing = _placed(thing, resource)
        with self._change(f"apply {errors.describe(thing)}"):
            key = _id(thing)
            if key[2] and ("v1", "Namespace", "", key[2]) not in self.cluster.objects:
                raise errors.rejected("apply", errors.describe(thing), f'namespaces "{key[2]}" not found')
            old = self.cluster.objects.get(key, {})
            thing = label_for_apply(thing, owner, old or None)
            merged = _merged(old, thing) if old else thing
            stored = self.cluster.put(merged if self.cluster.lazy else _controlled(merged, self.cluster))
            return _ref(stored)

    def get(self, api_version: str, kind: str, namespace: str, name: str) -> Object | None:
        self._reach()
        if (known := self.cluster.index.kind(api_version, kind)) and not known.namespaced:
            namespace = ""
        return copy.deepcopy(self.cluster.objects.get((api_version, kind, namespace, name)))

    def find(self, resource: str, namespace: str | None, *, selector: str = "") -> tuple[Object, ...]:
        self._reach()
        word, name = split(resource)
        known = self.cluster.index.resolve(word)
        if known is None:
            return ()
        where = (namespace or "default") if known.namespaced else ""
        wanted = dict(term.split("=") for term in selector.split(",") if term)
        return tuple(
            copy.deepcopy(found)
            for key, found in self.cluster.objects.items()
            if key[:3] == (known.api_version, known.kind, where)
            and name in ("", key[3])
            and wanted.items() <= found["metadata"].get("labels", {}).items()
        )

    def select(self, resource: str, namespace: str, *, fields: str = "") -> tuple[Object, ...]:
        self._reach()
        known = self.cluster.index.resolve(resource)
        if known is None:
            return ()
        return tuple(
            copy.deepcopy(found)
            for key, found in self.cluster.objects.items()
            if key[:2] == (known.api_version, known.kind)
            and namespace in ("", key[2])
            and all(_has_field(found, term) for term in fields.split(",") if term)
        )

    def job_changes(self, namespace: str, cancel):
        return iter(())

    def observe(self, refs: Collection[ObjectRef]) -> Mapping[ObjectRef, ObjectRef]:
        self._reach()
        found = {ref: self.cluster.objects.get(_key(ref)) for ref in refs}
        return {ref: _ref(thing) for ref, thing in found.items() if thing is not None}

    def delete(
        self,
        refs: Collection[ObjectRef],
        *,
        owner: Owner | None = None,
        grace_s: int | None = None,
        cancel: Cancel,
    ) -> tuple[ObjectRef, ...]:
        gone = []
        self._reach()
        for ref in refs:
            known = self.cluster.index.kind(ref.api_version, ref.kind)
            namespaced = known is not None and known.namespaced
            key = _key(replace(ref, namespace=ref.namespace or "default") if namespaced else ref)
            found = self.cluster.objects.get(key)
            if found is None or (owner is not None and not is_owned(found, owner)):
                continue
            if ref.uid and ref.uid != found["metadata"]["uid"]:
                continue
            with self._change(f"delete {errors.describe(found)}"):
                self.cluster.drop(key)
            gone.append(ref)
        return tuple(gone)

    def watch(
        self, api_version: str, kind: str, namespace: str, name: str, *, cancel: Cancel, timeout_s: float
    ) -> Iterator[Object | None]:
        told: object = self
        slices = max(1, int(timeout_s / 0.02))
        for _ in range(slices):
            with self.cluster.changed:
                now = copy.deepcopy(self.cluster.objects.get((api_version, kind, namespace, name)))
                if now == told and not cancel.is_set():
                    self.cluster.changed.wait(0.02)
                    continue
            if cancel.is_set():
                return
            told = now
            yield now

    def namespace_contents(self, namespace: str, selector: str = "") -> tuple[ObjectRef, ...]:
        self._reach()
        inside = [o for key, o in self.cluster.objects.items() if key[2] == namespace and key[1] != "Event"]
        for term in filter(None, selector.split(",")):  # only `key` and `key!=value`
            label, _, value = term.partition("!=")
            found = [(one, one["metadata"].get("labels", {}).get(label)) for one in inside]
            inside = [one for one, has in found if has != (value or None)]
        return tuple(_ref(one) for one in inside if not is_default_or_terminating(one["kind"], one))

    def events(self, namespace: str, kind: str, name: str) -> tuple[str, ...]:
        return tuple(
            line
            for key, lines in self.cluster.events.items()
            if key[1:] == (kind, namespace, name)
            for line in lines
        )

    def pod_log(
        self, namespace: str, name: str, *, container: str = "", tail: int = 20, previous: bool = False
    ) -> tuple[str, ...]:
        return tuple(self.cluster.logs.get((namespace, name), ())[-tail:])

    def patch(
        self, api_version: str, kind: str, namespace: str, name: str, change: Object, *, sub: str = ""
    ) -> Object:
        key = (api_version, kind, namespace, name)
        with self._change(f"patch {errors.format_name(kind, namespace, name)}"):
            if key not in self.cluster.objects:
                raise errors.rejected("patch", errors.format_name(kind, namespace, name), "not found")
            return copy.deepcopy(self.cluster.put(_merged(self.cluster.objects[key], change)))

    def token(self, namespace: str, service_account: str, lifetime_s: float) -> str:
        self._reach()
        if ("v1", "ServiceAccount", namespace, service_account) not in self.cluster.objects:
            raise errors.rejected(
                "get a token of", f"ServiceAccount {namespace}/{service_account}", "not found"
            )
        return f"token-{namespace}-{service_account}-{lifetime_s:g}-{next(self.cluster.numbers)}"

    def _reach(self) -> None:
        if self.cluster.down:
            raise errors.unreachable(self.name, "connection refused")

    @contextmanager
    def _change(self, what: str) -> Iterator[None]:
        self._reach()
        self.cluster.before(what)
        yield
        self.cluster.after(what)


def kube_opener(clusters: Mapping[str, FakeCluster]) -> Callable[[str], FakeKube]:
    """The KubeOpener over clusters by name."""
    return lambda name: FakeKube(clusters[name], name)


def kube_with(*objects: Object) -> FakeKube:
    """The adapter of a new cluster that holds these objects."""
    cluster = FakeCluster()
    for one in objects:
        cluster.put(one)
    return FakeKube(cluster)


def manifest(api_version: str, kind: str, namespace: str, name: str, **metadata: Any) -> Object:
    made = _object(api_version, kind, namespace, name, {})
    made["metadata"] |= metadata
    return made


def _has_field(thing: Any, term: str) -> bool:
    """Match one term of a field selector: `a.b=c` or `a.b!=c`."""
    path, _, value = term.partition("=")
    for name in path.removesuffix("!").split("."):
        thing = thing.get(name, {})
    return (thing == value) != path.endswith("!")


def _object(api_version: str, kind: str, namespace: str, name: str, rest: Mapping[str, Any]) -> Object:
    meta = {"name": name, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": meta, **rest}


def _placed(thing: Object, resource: ApiResource) -> Object:
    """Return a copy that has a namespace only if its kind is namespaced."""
    placed = copy.deepcopy(thing)
    if resource.namespaced:
        placed["metadata"].setdefault("namespace", "default")
    else:
        placed["metadata"].pop("namespace", None)
    return placed


def _id(thing: Object) -> Id:
    meta = thing["metadata"]
    return thing["apiVersion"], thing["kind"], meta.get("namespace", ""), meta["name"]


def _key(ref: ObjectRef) -> Id:
    return ref.api_version, ref.kind, ref.namespace, ref.name


def _ref(thing: Object) -> ObjectRef:
    meta = thing["metadata"]
    return replace(ObjectRef(*_id(thing)), uid=meta["uid"], generation=meta["generation"])


def _content(thing: Object) -> dict[str, Any]:
    return {k: v for k, v in thing.items() if k not in ("metadata", "status")}


def _merged(old: Any, new: Any) -> Any:
    """Apply a JSON merge patch; null removes a key."""
    if not isinstance(old, dict) or not isinstance(new, dict):
        return copy.deepcopy(new)
    merged = {**old, **{k: _merged(old.get(k), v) for k, v in new.items()}}
    return {k: v for k, v in merged.items() if v is not None}


def _controlled(thing: Object, cluster: FakeCluster) -> Object:
    """Add the fields that controllers would set."""
    kind, spec = thing["kind"], thing.get("spec") or {}
    if kind == "Deployment":
        count = spec.get("replicas", 1)
        conditions = [{"type": "Available", "status": "True"}, {"type": "Progressing", "status": "True"}]
        generation = cluster.objects.get(_id(thing), {}).get("metadata", {}).get("generation", 0) + 1
        status = {"observedGeneration": generation, "replicas": count, "updatedReplicas": count}
        thing["status"] = {
            **status,
            "readyReplicas": count,
            "availableReplicas": count,
            "conditions": conditions,
        }
    elif kind == "DaemonSet":
        generation = cluster.objects.get(_id(thing), {}).get("metadata", {}).get("generation", 0) + 1
        thing["status"] = {
            "observedGeneration": generation,
            "desiredNumberScheduled": 1,
            "numberAvailable": 1,
        }
    elif kind == CRD:
        thing["status"] = {"conditions": [{"type": "Established", "status": "True"}]}
    elif kind == "Namespace":
        thing["status"] = {"phase": "Active"}
    elif kind == "Job":
        thing["status"] = {"succeeded": 1, "conditions": [{"type": "Complete", "status": "True"}]}
    elif kind == "Service":
        spec.setdefault("clusterIP", f"10.96.0.{next(cluster.numbers) % 250 + 1}")
        if spec.get("type") == "LoadBalancer" and not thing.get("status"):
            address = IPv4Address(cluster.pool) + next(cluster.numbers) % 100
            thing["status"] = {"loadBalancer": {"ingress": [{"ip": str(address)}]}}
    return thing
