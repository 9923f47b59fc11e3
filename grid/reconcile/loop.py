"""The level-triggered reconcile loop. Only the leader writes to the API.

A burst of events causes one reconcile of the whole state. The loop also runs on a timer, because hold-downs,
staleness and overlay validity depend on time alone.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from grid.kube.leader_election import LeaderElector
from grid.mesh.interface import GossipMesh
from grid.reconcile.apply.applier import ActionApplier
from grid.reconcile.decide import policy
from grid.reconcile.decide.pipeline import Decision, ReconcileState, decide
from grid.reconcile.metrics import OperatorMetrics
from grid.reconcile.observe.observer import Observer
from grid.scoring.explain import explain

log = logging.getLogger(__name__)
TICK_S = 1.0
# Debounce delay: batches a burst of watch events without noticeably slowing convergence.
DEBOUNCE_S = 0.02
# Pause for three times the last reconcile's CPU time, which caps deciding at a quarter of a core. Elapsed
# time would include any freeze of the process, such as a VM snapshot, and triple it.
_PAUSES = 3
_NAMES_SHOWN = 20
# A new leader delays gossip for up to this long, so it does not publish incomplete state.
UNSETTLED_S = 10.0


@dataclass(slots=True)
class ReconcileLoop:
    """Runs observe, decide and apply. `now` returns Unix seconds; `last` is the latest decision, if any."""

    observer: Observer
    applier: ActionApplier
    mesh: GossipMesh
    metrics: OperatorMetrics
    elector: LeaderElector
    now: Callable[[], float]
    woken: asyncio.Event
    tick_s: float = TICK_S
    memory: ReconcileState = field(default_factory=ReconcileState)
    last: Decision | None = None
    reconciled_at: float = 0.0
    _term: int | None = None
    _name_conflict_updates: int = 0
    _cpu_s: float = 0.0

    async def run(self) -> None:
        """Reconcile until cancelled."""
        async with asyncio.TaskGroup() as group:
            self.observer.start(group)
            while True:
                await asyncio.sleep(max(0.0, _PAUSES * self._cpu_s - DEBOUNCE_S))
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(self.tick_s):
                        await self.woken.wait()
                await asyncio.sleep(DEBOUNCE_S)
                self.woken.clear()
                await self._reconcile(group)

    async def _reconcile(self, group: asyncio.TaskGroup) -> None:
        if not self._is_active():
            self._step_down()
            return
        self.observer.sync_targets(group)
        if not self.observer.synced:
            return
        if self._term is None:
            self._term, self.observer.started_at = self.elector.term, self.now()
        self.observer.sync_mesh(group)
        began, began_cpu = time.perf_counter(), time.thread_time()
        observed = self.observer.snapshot(self.applier.write_errors, self.memory.configmaps)
        decision = decide(observed, self.memory, self.now())
        self._cpu_s = time.thread_time() - began_cpu
        self.metrics.record(observed, decision, time.perf_counter() - began)
        self.memory, self.last, self.reconciled_at = decision.memory, decision, self.now()
        if observed.settled or self.reconciled_at - self.observer.started_at >= UNSETTLED_S:
            self.mesh.set_spend(decision.spend)
            self.mesh.publish(decision.published, self.observer.local_site_info())
        if self.elector.is_leader and not await self.applier.apply(decision.actions):
            self.woken.set()

    def _is_active(self) -> bool:
        """Check whether this replica should probe and gossip.

        A leader that cannot renew its Lease continues read-only, because an API outage says nothing about its
        providers. It stops when the Lease or the mesh shows a successor.
        """
        if self._term not in {None, self.elector.term}:
            return False
        if self.elector.is_leader:
            self._name_conflict_updates = self.mesh.name_conflict_updates()
            return True
        return self._term is not None and self.mesh.name_conflict_updates() <= self._name_conflict_updates

    def _step_down(self) -> None:
        """Drop leader state and stop probing. A new leader restores its state from the API."""
        self._term, self.memory, self.last = None, ReconcileState(), None
        self.observer.stop()

    def not_ready(self) -> Iterator[str]:
        """Yield the reasons why this operator replica fails `/readyz`.

        Every replica needs working watches of the custom resources, so that it could take over. The leader
        also fails if its reconcile loop has stalled.
        """
        if not self.observer.resources_synced:
            yield "waiting for the first list from the Kubernetes API"
        yield from self.observer.watch_errors()
        if (
            self.elector.is_leader
            and self._term is not None
            and self.now() - self.reconciled_at > max(10.0, 5 * self.tick_s)
        ):
            yield "the reconcile loop is stalled"

    def status(self) -> dict[str, object]:
        """Build the /status response."""
        outcomes = (
            [] if self.last is None else [each for served in self.last.outcomes.values() for each in served]
        )
        return {
            "site": self.observer.site,
            "leads": self.elector.is_leader,
            "mesh": self.mesh.describe(),
            "overlays": [
                {
                    "network": outcome.gateway.network.metadata.name,
                    "gateway": outcome.gateway.ref.name,
                    "revision": outcome.rendered.overlay.label,
                    "digest": outcome.rendered.overlay.digest,
                    "candidates": len(outcome.rendered.overlay.candidates),
                    "phase": outcome.phase,
                }
                for outcome in outcomes
            ],
        }

    def gateways(self) -> Iterator[str]:
        """Yield the gateways that `explain` can be asked about."""
        for network, served in (self.last.outcomes if self.last else {}).items():
            yield from (f"{outcome.gateway.ref.name} of {network}" for outcome in served)

    def explain(self, network: str, gateway: str, model: str = "") -> Iterator[str]:
        """Yield lines that explain a gateway's ranking for one model, or for all."""
        served = self.last.outcomes.get(network, ()) if self.last else ()
        for outcome in served:
            if outcome.gateway.ref.name != gateway:
                continue
            overlay = outcome.rendered.overlay
            progress = f"revision {overlay.label}, {len(overlay.candidates)} candidates, {outcome.phase}"
            yield f"{gateway} of {network}: {progress}"
            preference = policy.preference(outcome.gateway.network)
            rankings = outcome.overlay_state.cache.rankings
            offered = sorted({name for _, name in rankings})
            if model and model not in offered:
                yield f"no provider offers {model}; models: {', '.join(offered[:_NAMES_SHOWN]) or 'none'}"
            for (kind, name), cached in rankings.items():
                if model in {"", name}:
                    yield f"{kind} {name}"
                    yield from (f"  {line}" for line in explain(cached.ranking, preference))
