"""Leader election among operator replicas, using a Kubernetes Lease.

To tolerate clock skew, expiry is measured on the local clock from when a renewal was observed. A leader that
cannot renew steps down before another replica can acquire the Lease.
Source: client-go's leaderelection package.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field

from grid.contract.instants import write_instant
from grid.kube.api import LEASE, Document, KubeApi, KubeError
from praxis_frozen import Frozen

log = logging.getLogger(__name__)


class LeaseTiming(Frozen):
    """Lease duration, renew deadline and retry period, as in client-go.

    `renew_s` must be less than `lease_s`, so that two replicas never lead at once.
    """

    lease_s: float = 15.0
    renew_s: float = 10.0
    retry_s: float = 2.0


@dataclass(slots=True)
class LeaderElector:
    """Acquires and renews the Lease. `clock` is monotonic; `now` (Unix seconds) only fills timestamps.

    term: a number that identifies this replica's current unbroken period as leader, or None if this replica
        is not the last known holder. Unlike `is_leader`, the term lasts through an API outage.
    """

    kube: KubeApi
    namespace: str
    name: str
    identity: str
    clock: Callable[[], float]
    now: Callable[[], float]
    timing: LeaseTiming = field(default_factory=LeaseTiming)
    on_change: Callable[[], None] = lambda: None
    term: int | None = None
    _terms: int = 0
    _seen: tuple[str, str] = ("", "")
    _seen_at: float = 0.0
    _renewed_at: float | None = None

    @property
    def is_leader(self) -> bool:
        """Whether this replica leads: it renewed the Lease within the renew deadline, and still holds it."""
        return self._renewed_at is not None and self.clock() - self._renewed_at < self.timing.renew_s

    @property
    def holder(self) -> str:
        """The last observed holder of the Lease, or "" if there is none."""
        return self.identity if self.is_leader else self._seen[0]

    async def run(self) -> None:
        """Keep trying to acquire or renew the Lease until cancelled."""
        led = False
        while True:
            try:
                async with asyncio.timeout(self.timing.renew_s / 2):
                    await self._acquire_or_renew()
            except (KubeError, TimeoutError) as error:
                log.info("lease not renewed", extra={"reason": str(error) or "timeout"})
            if self.is_leader != led:
                led = self.is_leader
                log.info("leading" if led else "following", extra={"instance": self.identity})
                self.on_change()
            await asyncio.sleep(self.timing.retry_s)

    async def release(self) -> None:
        """Release the Lease for a fast handover. If the API call fails, the Lease expires normally."""
        if not self.is_leader:
            return
        self.term = self._renewed_at = None
        try:
            lease = await self.kube.get(LEASE, self.name, self.namespace)
            if lease["spec"].get("holderIdentity") == self.identity:
                lease["spec"] = {**lease["spec"], "holderIdentity": "", "leaseDurationSeconds": 1}
                await self.kube.replace(LEASE, lease)
        except KubeError as error:
            log.info("lease not released", extra={"reason": error.reason})

    async def _acquire_or_renew(self) -> None:
        # The renewal counts from before the request. Another replica can observe it no earlier, so a slow
        # response cannot make this replica lead past the Lease's expiry.
        began = self.clock()
        try:
            lease = await self.kube.get(LEASE, self.name, self.namespace)
        except KubeError as error:
            if not error.is_missing:
                raise
            await self.kube.create(LEASE, {"metadata": self._metadata(), "spec": self._spec({})})
            self._record_renewal(began)
            return
        if lease.get("spec", {}).get("holderIdentity") != self.identity:
            self.term = self._renewed_at = None
        if not self._can_acquire(lease):
            return
        await self.kube.replace(LEASE, {**lease, "spec": self._spec(lease.get("spec", {}))})
        self._record_renewal(began)

    def _record_renewal(self, at: float) -> None:
        self._renewed_at = at
        if self.term is None:
            self.term = self._terms = self._terms + 1

    def _can_acquire(self, lease: Document) -> bool:
        spec = lease.get("spec", {})
        holder = spec.get("holderIdentity") or ""
        renewal = (holder, str(lease["metadata"]["resourceVersion"]))
        if renewal != self._seen:
            self._seen, self._seen_at = renewal, self.clock()
        length_s = max(float(spec.get("leaseDurationSeconds") or 0), self.timing.lease_s if holder else 0.0)
        return holder in {"", self.identity} or self.clock() - self._seen_at >= length_s

    def _metadata(self) -> Document:
        return {"name": self.name, "namespace": self.namespace}

    def _spec(self, before: Document) -> Document:
        stamp = write_instant(int(self.now())).removesuffix("Z") + ".000000Z"
        mine = before.get("holderIdentity") == self.identity
        return {
            "holderIdentity": self.identity,
            "leaseDurationSeconds": max(1, round(self.timing.lease_s)),
            "renewTime": stamp,
            "acquireTime": before.get("acquireTime", stamp) if mine else stamp,
            "leaseTransitions": int(before.get("leaseTransitions") or 0) + (0 if mine else 1),
        }
