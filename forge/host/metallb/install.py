"""Install MetalLB and its address pool. Embedded clusters get only the pool and its advertisement.

On its own, MetalLB needs a minute or more on a new cluster: the controller exits if it starts before
kube-proxy, and then writes Secrets that the kubelet is slow to deliver. So its pods are created last, once
both are in place. The pool is applied repeatedly, because the webhook's Service lags behind its pod.
"""

import os
import time
from collections.abc import Sequence
from typing import Any

from forge import kubeyaml
from forge.errors import Interrupted, OperationFailed
from forge.host.metallb import keys, manifest_cache, startup
from forge.plan.clusters import metallb
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import Object, ObjectRef
from forge.plan.resources import BalancerResource, PinnedFile
from forge.plan.values import Owner
from forge.retry import Deadline, poll_until
from forge.stack.readiness.conditions import parse_condition
from forge.stack.readiness.pod_status import ConditionCheck

NAMESPACE = metallb.NAMESPACE
POOL = "forge-pool"
_VERSION = metallb.VERSION
_ACCEPT_S = 180.0
_AVAILABLE_S = 300.0
"""How many seconds to wait for MetalLB's controller or speaker to become available.

It allows for pulling 60 MB of images over a slow link.
"""

_KUBE_PROXY_S = 30.0
"""How many seconds to wait for kube-proxy before MetalLB's pods are created.

After that the pods start anyway, and restart until they reach the API server.
"""

_PULL_S = 30.0
"""For how many seconds MetalLB's image pulls may keep failing before its installation fails.

The kubelet tries twice in that time.
"""
_PULL_FAILURES = ("ImagePullBackOff", "ErrImagePull", "ErrImageNeverPull", "InvalidImageName")

_PROXY_SYNC_S = 1.0
"""Seconds to wait after MetalLB's webhook becomes ready, so that kube-proxy can route to its Service.

Until the route exists, the node refuses connections, but only six in a burst. A further one gets no answer,
and the API server then waits 10 s for it.
"""

_PODS_S = 5.0
_POLL_S = 0.25
_FIRST_DELAY_S = 0.5
_MAX_DELAY_S = 5.0


class MetalLB:
    """Installs MetalLB and its address pool in a cluster. The arguments are its waiting times in seconds."""

    def __init__(
        self,
        available_s: float = _AVAILABLE_S,
        accept_s: float = _ACCEPT_S,
        kube_proxy_s: float = _KUBE_PROXY_S,
        pull_s: float = _PULL_S,
        proxy_sync_s: float = _PROXY_SYNC_S,
    ) -> None:
        self._proxy_sync_s = proxy_sync_s
        self._pull_s = pull_s
        self._available_s = available_s
        self._accept_s = accept_s
        self._kube_proxy_s = kube_proxy_s

    def install(
        self, wanted: BalancerResource, owner: Owner, kube: Kube, progress: Progress, cancel: Cancel
    ) -> tuple[ObjectRef, ...]:
        namespace = NAMESPACE
        if wanted.manifest is not None:
            objects = documents(manifest_cache.read(wanted.manifest, os.environ, progress), wanted.manifest)
            namespace = self._install(objects, wanted.cluster, owner, kube, progress, cancel)
        return self._apply_pool(wanted, namespace, owner, kube, progress, cancel)

    def _install(
        self,
        objects: list[Object],
        cluster: str,
        owner: Owner,
        kube: Kube,
        progress: Progress,
        cancel: Cancel,
    ) -> str:
        """Apply MetalLB's manifest and wait for its workloads. Returns the controller's namespace."""
        controller = startup.workload(objects, "controller")
        ref = None if controller is None else ObjectRef.of(controller, kube.namespace)
        live = None if ref is None else kube.get(*ref.address)
        endpoints = kube.get("discovery.k8s.io/v1", "EndpointSlice", "default", "kubernetes")
        port = endpoints and startup.local_api_port(kube.find("nodes", None), endpoints)
        # These changes speed up the first start. They are not added to an installation that lacks them,
        # because that would restart its running pods.
        if live is None or startup.has_startup_probe(live):
            objects = startup.with_cpu_requests(startup.with_startup_probes(objects))
            objects = startup.with_local_api(objects, port) if port else objects

        def before_phase(phase: tuple[ObjectRef, ...]) -> None:
            if controller and ref and live is None and any(r.address == ref.address for r in phase):
                _supply_secrets(objects, controller, ref.namespace, owner, kube, cancel)
                if not port:
                    self._wait_for_kube_proxy(cluster, kube, progress, cancel)

        progress(f"applying MetalLB ({len(objects)} objects)")
        kube.apply(objects, owner=owner, intend=before_phase, progress=progress, cancel=cancel)
        speaker = startup.workload(objects, "speaker")
        for workload in (*(o for o in objects if o["kind"] == "Deployment"), *([speaker] if speaker else ())):
            self._wait(cluster, ObjectRef.of(workload, kube.namespace), kube, progress, cancel)
        is_webhook_new = controller is not None and (live is None or not is_available(live))
        if is_webhook_new and cancel.wait(self._proxy_sync_s):
            raise _interrupted(cluster)
        return NAMESPACE if ref is None else ref.namespace

    def _wait_for_kube_proxy(self, cluster: str, kube: Kube, progress: Progress, cancel: Cancel) -> None:
        if kube.get("apps/v1", "DaemonSet", "kube-system", "kube-proxy") is None:
            return

        def pending() -> str:
            nodes = startup.nodes_without_kube_proxy(kube.find("events", "default"))
            return f"waiting for kube-proxy on {', '.join(nodes)}" if nodes else ""

        if poll_until(pending, Deadline(cancel, self._kube_proxy_s), progress) and cancel.is_set():
            raise _interrupted(cluster)

    def _wait(self, cluster: str, ref: ObjectRef, kube: Kube, progress: Progress, cancel: Cancel) -> None:
        """Wait until a MetalLB Deployment or DaemonSet is available. Raises OperationFailed FG0716.

        Crashes are tolerated, since its pods may crash until the node is ready. Image pulls that keep failing
        end the wait early.
        """
        progress(f"waiting for {ref.kind.lower()} {ref.name}")
        pods = ConditionCheck(kube, parse_condition("available"))
        began = time.monotonic()
        pulled_at = began
        reported = ""
        while True:
            found: Object | None = None
            for found in kube.watch(*ref.address, cancel=cancel, timeout_s=min(_PODS_S, self._available_s)):
                if found is not None and is_available(found):
                    return
            if cancel.is_set():
                raise _interrupted(cluster)
            reason = "it does not exist" if found is None else pods.check([found]).reason
            if reason != reported:
                reported = reason
                progress(reason)
            now = time.monotonic()
            cannot_pull = any(word in reason for word in _PULL_FAILURES)
            if not cannot_pull:
                pulled_at = now
            if now - pulled_at > self._pull_s or now - began >= self._available_s:
                break
        what = f"{ref.kind.lower()} {ref.namespace}/{ref.name}"
        error = _not_ready(
            cluster, ref.namespace, what, f"after {now - began:.0f} s, {reason}", pods.diagnostics()
        )
        if cannot_pull:
            error.hint = "let the nodes reach that registry, or `load` MetalLB's images through spec.images"
        raise error

    def _apply_pool(
        self,
        wanted: BalancerResource,
        namespace: str,
        owner: Owner,
        kube: Kube,
        progress: Progress,
        cancel: Cancel,
    ) -> tuple[ObjectRef, ...]:
        deadline, pause, reported = time.monotonic() + self._accept_s, _FIRST_DELAY_S, ""
        while True:
            try:
                refs = kube.apply(
                    objects_of(wanted, namespace), owner=owner, progress=progress, cancel=cancel
                )
                return tuple(ref for ref in refs if ref.kind in metallb.KINDS)
            except OperationFailed as error:
                if not (error.is_transient and "webhook" in error.why):
                    raise
                if cancel.is_set():
                    raise _interrupted(wanted.cluster) from error
                if time.monotonic() > deadline:
                    why = error.why or error.what
                    raise _not_ready(wanted.cluster, namespace, "its webhook", why, ()) from error
                if error.why != reported:
                    reported = error.why
                    progress(f"waiting for MetalLB's webhook ({reported})")
            if cancel.wait(pause):
                raise _interrupted(wanted.cluster)
            pause = min(_MAX_DELAY_S, pause * 1.5)


def _supply_secrets(
    objects: Sequence[Object], controller: Object, namespace: str, owner: Owner, kube: Kube, cancel: Cancel
) -> None:
    """Write the two Secrets that MetalLB's controller would otherwise generate when it starts.

    They are the webhook's TLS certificate and the speakers' memberlist key. A Secret is skipped if the
    cluster already has its data, or if the manifest does not leave it to the controller.
    """
    name, host = (
        startup.empty_certificate_secret(objects, controller),
        startup.webhook_host(objects, namespace),
    )
    if name and host and (secret := kube.get("v1", "Secret", namespace, name)) and not secret.get("data"):
        # Applied data would be removed when the manifest is applied again.
        kube.patch("v1", "Secret", namespace, name, {"data": keys.webhook(host, time.time())})
    name = startup.memberlist_secret(objects, controller)
    if name and kube.get("v1", "Secret", namespace, name) is None:
        metadata = {"name": name, "namespace": namespace}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": keys.memberlist()}
        kube.apply([secret], owner=owner, progress=lambda _: None, cancel=cancel)


def objects_of(wanted: BalancerResource, namespace: str = NAMESPACE) -> list[Object]:
    """Build MetalLB's IPAddressPool and L2Advertisement for a cluster.

    For a cluster without a MetalLB manifest, such as an embedded one, their namespace and CRDs are included.
    """
    return [
        *(metallb.definitions() if wanted.manifest is None else ()),
        {
            "apiVersion": _VERSION,
            "kind": "IPAddressPool",
            "metadata": {"name": POOL, "namespace": namespace},
            "spec": {"addresses": [wanted.pool, *wanted.more_pools]},
        },
        {
            "apiVersion": _VERSION,
            "kind": "L2Advertisement",
            "metadata": {"name": POOL, "namespace": namespace},
            "spec": {"ipAddressPools": [POOL]},
        },
    ]


def documents(data: bytes, manifest: PinnedFile) -> list[Object]:
    """Parse a manifest into objects. Raises OperationFailed FG0714."""
    where = manifest.path or manifest.url or ""
    try:
        found = [d for d in map(kubeyaml.value, kubeyaml.documents(data)) if d is not None]
    except kubeyaml.ERRORS as error:
        raise _invalid_manifest(where, str(error).splitlines()[0]) from error
    for document in found:
        if not (isinstance(document, dict) and document.get("kind") and _name(document)):
            raise _invalid_manifest(where, "a document lacks kind or metadata.name")
    return found


def _name(document: Object) -> Any:
    metadata = document.get("metadata")
    return metadata.get("name") if isinstance(metadata, dict) else None


def is_available(workload: Object) -> bool:
    """Return whether a MetalLB workload's latest spec was observed, and enough of its pods are available.

    A Deployment needs all of its replicas, and a DaemonSet one pod.
    """
    observed = (workload.get("status") or {}).get("observedGeneration", 0)
    available, needed = _pods(workload)
    return bool(observed >= workload["metadata"].get("generation", 0) and available >= needed)


def _pods(workload: Object) -> tuple[int, int]:
    """Return a workload's number of available pods, and the number that it needs.

    A DaemonSet needs only one, because one MetalLB speaker can announce every address.
    """
    spec, status = workload.get("spec") or {}, workload.get("status") or {}
    if workload.get("kind") == "DaemonSet":
        return status.get("numberAvailable") or 0, min(1, status.get("desiredNumberScheduled", 1))
    return status.get("availableReplicas") or 0, spec.get("replicas", 1)


def _not_ready(cluster: str, namespace: str, what: str, why: str, events: Sequence[str]) -> OperationFailed:
    return OperationFailed(
        "FG0716",
        f"the load balancer of cluster {cluster!r} did not become ready: {what}",
        why=why,
        hint=f"inspect it: praxis-forge cluster kubectl {cluster} -- -n {namespace} get pods,events",
        changed=True,
        detail=tuple(events),
    )


def _invalid_manifest(where: str, why: str) -> OperationFailed:
    return OperationFailed(
        "FG0714",
        f"{where} is not a valid manifest",
        why=why,
        hint="name a YAML file of Kubernetes objects in spec.network.loadBalancer.manifest",
        changed=False,
    )


def _interrupted(cluster: str) -> Interrupted:
    return Interrupted("FG0720", f"installing the load balancer of {cluster!r} was stopped", signal_number=2)
