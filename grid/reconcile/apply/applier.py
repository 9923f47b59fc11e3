"""Apply actions to the Kubernetes API, with per-object backoff.

Each action is tried once. The next reconcile produces a failed action again if it is still needed.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from grid.kube.api import (
    CONFIG_MAP,
    EVENT,
    GRID_SITE,
    Document,
    KubeApi,
    KubeError,
)
from grid.kube.backoff import Backoff
from grid.reconcile.actions import (
    Action,
    Emit,
    RemoveOverlay,
    RemoveSite,
    WriteOverlay,
    WriteSite,
    WriteStatus,
    WriteTopology,
)
from grid.reconcile.apply.manifests import event, site
from grid.reconcile.apply.overlay import apply_overlay
from grid.reconcile.apply.statuses import StatusWriter
from grid.reconcile.apply.topology import PodRefresher, apply_topology
from grid.reconcile.observe.observer import Observer

log = logging.getLogger(__name__)
# How long a batch of writes may delay the next reconcile.
ROUND_S = 1.0
# Concurrent writes. Each connection keeps buffers as large as the largest overlay it has sent.
_WORKERS = 3


@dataclass(slots=True)
class ActionApplier:
    """Executes actions and feeds the responses back into the observer's caches.

    now: monotonic Unix seconds; adding `clock_offset` gives wall-clock time.
    random: returns 0..1, for jitter.
    on_result: called with each action's verb and outcome, for metrics.
    round_s: the seconds after which one `apply` call starts writing no further objects.
    write_errors: the last error of each failed overlay or topology write, by (namespace, name).
    """

    kube: KubeApi
    observer: Observer
    instance: str
    now: Callable[[], float]
    random: Callable[[], float]
    on_result: Callable[[str, str], None] = lambda verb, outcome: None  # noqa: ARG005
    round_s: float = ROUND_S
    clock_offset: Callable[[], float] = lambda: 0.0
    write_errors: dict[tuple[str, str], str] = field(default_factory=dict)
    _pods: PodRefresher = field(default_factory=PodRefresher)
    _statuses: StatusWriter = field(default_factory=StatusWriter)
    _waits: dict[str, tuple[Backoff, float]] = field(default_factory=dict)

    async def apply(self, actions: Iterable[Action]) -> bool:
        """Apply *actions* and return whether all were attempted within `round_s`.

        The time limit keeps bulk status writes from delaying the next overlay.
        """
        by_target: dict[str, list[Action]] = {}
        for action in actions:
            by_target.setdefault(_target(action), []).append(action)
        until = asyncio.get_running_loop().time() + self.round_s
        waiting = iter(by_target.items())
        async with asyncio.TaskGroup() as group:
            workers = [
                group.create_task(self._worker(waiting, until)) for _ in range(min(_WORKERS, len(by_target)))
            ]
        await self._pods.refresh(self.kube, self.now())
        return all(worker.result() for worker in workers)

    async def _worker(self, waiting: Iterator[tuple[str, list[Action]]], until: float) -> bool:
        """Process queued objects until the deadline and return whether the queue is empty."""
        loop = asyncio.get_running_loop()
        while loop.time() < until:
            target, actions = next(waiting, ("", []))
            if not actions:
                return True
            await self._apply_in_order(target, actions)
        return next(waiting, None) is None

    async def _apply_in_order(self, target: str, actions: Iterable[Action]) -> None:
        """Apply the actions for one Kubernetes object in order.

        A failed status write skips the object's remaining actions, so no Event reports a change that was not
        stored. A GridSite's spec and its status fail and back off separately, because routing and trust need
        the spec even if no status can be written.
        """
        is_removed = False
        for action in actions:
            if isinstance(action, WriteSite | RemoveSite):
                is_done = await self._try(action, f"{target} spec")
                is_removed = is_done and isinstance(action, RemoveSite)
            elif is_removed and isinstance(action, WriteStatus):
                continue
            elif not await self._try(action, target):
                return

    async def _try(self, action: Action, backoff_key: str) -> bool:
        if self.now() < self._waits.get(backoff_key, (None, 0.0))[1]:
            return False
        verb = type(action).__name__
        try:
            await self._execute(action)
        except KubeError as error:
            backoff = self._waits.get(backoff_key, (Backoff(self.random), 0.0))[0]
            # A conflict only means that the cached object was out of date. The next reconcile may retry at
            # once.
            wait_s = 0.0 if error.is_conflict else backoff.next_delay(error.retry_after_s)
            self._waits[backoff_key] = (backoff, self.now() + wait_s)
            self.on_result(verb, "failed")
            if isinstance(action, WriteOverlay | WriteTopology) and not error.is_conflict:
                # Transient errors vary in wording, and each new message would cause a status write.
                is_lasting = 400 <= error.status < 429
                self.write_errors[action.namespace, action.name] = str(error) if is_lasting else error.brief
            fields = {
                "verb": verb,
                "resource": _target(action),
                "status": error.status,
                "reason": error.reason,
                "wait_s": round(wait_s, 1),
                **({"error": error.message} if error.message else {}),
            }
            log.warning("not done", extra=fields)
            return False
        self._waits.pop(backoff_key, None)
        self.on_result(verb, "done")
        return True

    async def _execute(self, action: Action) -> None:
        match action:
            case WriteStatus():
                self._record_write(action.kind, await self._statuses.write(self.kube, action))
            case WriteOverlay():
                self._configmap_written(action, await apply_overlay(self.kube, action))
                fields = {"network": action.network, "gateway": action.gateway, "revision": action.revision}
                log.info("overlay written", extra=fields)
            case WriteTopology():
                self._configmap_written(action, await apply_topology(self.kube, action))
            case RemoveOverlay(namespace=namespace, name=name):
                await self.kube.delete(CONFIG_MAP, name, namespace)
                self.write_errors.pop((namespace, name), None)
                self._record_delete(CONFIG_MAP.name, namespace, name)
            case WriteSite():
                self._record_write(GRID_SITE.name, await self.kube.apply(GRID_SITE, site(action)))
            case RemoveSite(name=name, version=version):
                await self.kube.delete(GRID_SITE, name, version=version)
                self._record_delete(GRID_SITE.name, "", name)
                log.info("site forgotten", extra={"site": name})
            case Emit():
                fields = {"resource": _target(action), "reason": action.reason, "note": action.note}
                log.log(logging.WARNING if action.warning else logging.INFO, "event", extra=fields)
                stamp = self.now() + self.clock_offset()
                await self.kube.create(EVENT, event(action, self.instance, stamp))

    def _configmap_written(self, action: WriteOverlay | WriteTopology, document: Document) -> None:
        self._record_write(CONFIG_MAP.name, document)
        self.write_errors.pop((action.namespace, action.name), None)
        if isinstance(action, WriteTopology) or action.projected:
            self._pods.schedule(document, self.now())

    def _record_write(self, kind: str, document: Document) -> None:
        reflector = self.observer.reflector_for(kind, document["metadata"].get("namespace", ""))
        if reflector is not None:
            reflector.record_write(document)

    def _record_delete(self, kind: str, namespace: str, name: str) -> None:
        reflector = self.observer.reflector_for(kind, namespace)
        if reflector is not None:
            reflector.record_delete(namespace, name)


def _target(action: Action) -> str:
    """Return the kind and name of the object that an action affects, as one string."""
    if isinstance(action, WriteStatus | Emit):
        return f"{action.kind} {action.name}"
    if isinstance(action, WriteSite | RemoveSite):
        return f"{GRID_SITE.name} {action.name}"
    return f"{CONFIG_MAP.name} {action.namespace}/{action.name}"
