"""Apply actions to the Kubernetes API, with per-object backoff.

Each action is tried once. The next reconcile produces a failed action again if it is still needed.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from grid.contract.instants import write_instant
from grid.contract.names import (
    ANNOTATION_DIGEST,
    ANNOTATION_REVISION,
    LABEL_GATEWAY,
    LABEL_MANAGED_BY,
    LABEL_NETWORK,
    OVERLAY_KEY,
    label_value,
)
from grid.kube.backoff import Backoff
from grid.kube.port import (
    CONFIG_MAP,
    EVENT,
    FIELD_MANAGER,
    GRID_NETWORK,
    GRID_SITE,
    INFERENCE_PROVIDER,
    Document,
    Kube,
    KubeFault,
)
from grid.reconcile.actions import (
    Action,
    Emit,
    RemoveOverlay,
    RemoveSite,
    WriteOverlay,
    WriteSite,
    WriteStatus,
)
from grid.reconcile.observe import Observer

log = logging.getLogger(__name__)
# events.k8s.io validation requires this namespace for Events about cluster-scoped objects.
EVENT_NAMESPACE = "default"
# How long a batch of writes may delay the next reconcile.
ROUND_S = 1.0
# Concurrent writes. Each connection keeps buffers as large as the largest overlay it has sent.
_HANDS = 3
_KINDS = {kind.name: kind for kind in (GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER)}


@dataclass(slots=True)
class Actor:
    """Executes actions and feeds the responses back into the observer's caches.

    now: monotonic Unix seconds; adding `clock_offset` gives wall-clock time.
    random: returns 0..1, for jitter.
    on_result: called with each action's verb and outcome, for metrics.
    round_s: the time after which a batch starts no more objects.
    write_errors: the last error of each failed overlay write, by (namespace, name).
    """

    kube: Kube
    observer: Observer
    instance: str
    now: Callable[[], float]
    random: Callable[[], float]
    acted: Callable[[str, str], None] = lambda verb, outcome: None  # noqa: ARG005
    round_s: float = ROUND_S
    ahead: Callable[[], float] = lambda: 0.0
    unwritten: dict[tuple[str, str], str] = field(default_factory=dict)
    _waits: dict[str, tuple[Backoff, float]] = field(default_factory=dict)

    async def act(self, actions: Iterable[Action]) -> bool:
        """Apply *actions* and return whether all were attempted within `round_s`.

        One object's actions run in order and stop at the first failure, so an Event follows only a successful
        status write. The time limit keeps bulk status writes from delaying the next overlay.
        """
        by_target: dict[str, list[Action]] = {}
        for action in actions:
            by_target.setdefault(_target(action), []).append(action)
        until = asyncio.get_running_loop().time() + self.round_s
        waiting = iter(by_target.items())
        async with asyncio.TaskGroup() as group:
            hands = [
                group.create_task(self._hand(waiting, until)) for _ in range(min(_HANDS, len(by_target)))
            ]
        return all(hand.result() for hand in hands)

    async def _hand(self, waiting: Iterator[tuple[str, list[Action]]], until: float) -> bool:
        """Process queued objects until the deadline and return whether the queue is empty."""
        loop = asyncio.get_running_loop()
        while loop.time() < until:
            target, actions = next(waiting, ("", []))
            if not actions:
                return True
            for action in actions:
                if self.now() < self._waits.get(target, (None, 0.0))[1] or not await self._try(
                    action, target
                ):
                    break
        return next(waiting, None) is None

    async def _try(self, action: Action, target: str) -> bool:
        verb = type(action).__name__
        try:
            await self._do(action)
        except KubeFault as fault:
            backoff = self._waits.get(target, (Backoff(self.random), 0.0))[0]
            wait_s = 0.0 if fault.is_conflict else backoff.failed(fault.retry_after_s)
            self._waits[target] = (backoff, self.now() + wait_s)
            self.acted(verb, "failed")
            if isinstance(action, WriteOverlay) and not fault.is_conflict:
                # Transient errors vary in wording, and each new message would cause a status write.
                is_lasting = 400 <= fault.status < 429
                self.unwritten[action.namespace, action.name] = str(fault) if is_lasting else fault.brief
            facts = {
                "verb": verb,
                "resource": target,
                "status": fault.status,
                "reason": fault.reason,
                "wait_s": round(wait_s, 1),
                **({"error": fault.message} if fault.message else {}),
            }
            log.warning("not done", extra=facts)
            return False
        self._waits.pop(target, None)
        self.acted(verb, "done")
        return True

    async def _do(self, action: Action) -> None:
        match action:
            case WriteStatus(kind=kind, name=name, status=status):
                document = {"metadata": {"name": name}, "status": dict(status)}
                self._wrote(kind, await self.kube.apply(_KINDS[kind], document, "status"))
            case WriteOverlay():
                if action.anew:
                    await self.kube.delete(CONFIG_MAP, action.name, action.namespace)
                self._wrote(CONFIG_MAP.name, await self.kube.apply(CONFIG_MAP, configmap(action)))
                self.unwritten.pop((action.namespace, action.name), None)
                facts = {"network": action.network, "gateway": action.gateway, "revision": action.revision}
                log.info("overlay written", extra=facts)
            case RemoveOverlay(namespace=namespace, name=name):
                await self.kube.delete(CONFIG_MAP, name, namespace)
                self.unwritten.pop((namespace, name), None)
                self._removed(CONFIG_MAP.name, namespace, name)
            case WriteSite(name=name, spec=spec, labels=labels):
                document = {"metadata": {"name": name, "labels": dict(labels)}, "spec": dict(spec)}
                self._wrote(GRID_SITE.name, await self.kube.apply(GRID_SITE, document))
            case RemoveSite(name=name):
                await self.kube.delete(GRID_SITE, name)
                self._removed(GRID_SITE.name, "", name)
                log.info("site forgotten", extra={"site": name})
            case Emit():
                facts = {"resource": _target(action), "reason": action.reason, "note": action.note}
                log.log(logging.WARNING if action.warning else logging.INFO, "event", extra=facts)
                stamp = self.now() + self.ahead()
                await self.kube.create(EVENT, event(action, self.instance, stamp))

    def _wrote(self, kind: str, document: Document) -> None:
        mirror = self.observer.mirror_of(kind, document["metadata"].get("namespace", ""))
        if mirror is not None:
            mirror.wrote(document)

    def _removed(self, kind: str, namespace: str, name: str) -> None:
        mirror = self.observer.mirror_of(kind, namespace)
        if mirror is not None:
            mirror.removed(namespace, name)


def configmap(action: WriteOverlay) -> Document:
    """Build an overlay's ConfigMap, owned by its GridNetwork."""
    name, uid = action.owner
    owner = {"apiVersion": GRID_NETWORK.api_version, "kind": GRID_NETWORK.name, "name": name, "uid": uid}
    return {
        "metadata": {
            "name": action.name,
            "namespace": action.namespace,
            "labels": {
                LABEL_MANAGED_BY: FIELD_MANAGER,
                LABEL_NETWORK: label_value(action.network),
                LABEL_GATEWAY: label_value(action.gateway),
            },
            "annotations": {ANNOTATION_REVISION: str(action.revision), ANNOTATION_DIGEST: action.digest},
            "ownerReferences": [owner],
        },
        "data": {OVERLAY_KEY: action.text},
    }


def event(action: Emit, instance: str, now: float) -> Document:
    """Build an events.k8s.io Event, named by a hash of its content and time so that retries deduplicate."""
    said = f"{action.kind}/{action.uid}/{action.reason}/{action.note}/{int(now)}"
    tag = hashlib.sha256(said.encode()).hexdigest()[:16]
    return {
        "metadata": {"name": f"{action.name[:40].rstrip('-.')}.{tag}", "namespace": EVENT_NAMESPACE},
        "eventTime": write_instant(int(now)).removesuffix("Z") + ".000000Z",
        "reportingController": FIELD_MANAGER,
        "reportingInstance": instance[:128],
        "action": "Reconcile",
        "reason": action.reason,
        "note": action.note,
        "type": "Warning" if action.warning else "Normal",
        "regarding": {
            "apiVersion": _KINDS[action.kind].api_version,
            "kind": action.kind,
            "name": action.name,
            "uid": action.uid,
        },
    }


def _target(action: Action) -> str:
    """Return the object that an action affects, used as its backoff key."""
    if isinstance(action, WriteStatus | Emit):
        return f"{action.kind} {action.name}"
    if isinstance(action, WriteSite | RemoveSite):
        return f"{GRID_SITE.name} {action.name}"
    return f"{CONFIG_MAP.name} {action.namespace}/{action.name}"
