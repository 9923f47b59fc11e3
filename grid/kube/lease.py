"""Leader election among operator replicas, using a Kubernetes Lease.

To tolerate clock skew, expiry is measured on the local clock from when a renewal was observed. A leader that
cannot renew steps down before another replica can acquire the Lease.
Source: client-go's leaderelection package.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field

from grid.contract.instants import write_instant
from grid.kube.port import LEASE, Document, Kube, KubeFault

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Terms:
    """Lease duration, renew deadline and retry period, as in client-go.

    `renew_s` must be less than `lease_s`, so that two replicas never lead at once.
    """

    lease_s: float = 15.0
    renew_s: float = 10.0
    retry_s: float = 2.0


@dataclass(slots=True)
class Candidacy:
    """Acquires and renews the Lease. `clock` is monotonic; `now` (Unix seconds) only fills timestamps."""

    kube: Kube
    namespace: str
    name: str
    identity: str
    clock: Callable[[], float]
    now: Callable[[], float]
    terms: Terms = field(default_factory=Terms)
    changed: Callable[[], None] = lambda: None
    _seen: tuple[str, str] = ("", "")
    _seen_at: float = 0.0
    _renewed_at: float | None = None

    @property
    def leads(self) -> bool:
        """Whether this process renewed the Lease within the renew deadline."""
        return self._renewed_at is not None and self.clock() - self._renewed_at < self.terms.renew_s

    @property
    def holder(self) -> str:
        """The last observed holder of the Lease, or "" if there is none."""
        return self.identity if self.leads else self._seen[0]

    async def run(self) -> None:
        """Keep trying to acquire or renew the Lease until cancelled."""
        led = False
        while True:
            try:
                async with asyncio.timeout(self.terms.renew_s / 2):
                    await self._stand()
            except (KubeFault, TimeoutError) as fault:
                log.info("lease not renewed", extra={"reason": str(fault) or "timeout"})
            if self.leads != led:
                led = self.leads
                log.info("leading" if led else "following", extra={"instance": self.identity})
                self.changed()
            await asyncio.sleep(self.terms.retry_s)

    async def release(self) -> None:
        """Release the Lease for a fast handover. If the API call fails, the Lease expires normally."""
        if not self.leads:
            return
        self._renewed_at = None
        try:
            lease = await self.kube.get(LEASE, self.name, self.namespace)
            if lease["spec"].get("holderIdentity") == self.identity:
                lease["spec"] = {**lease["spec"], "holderIdentity": "", "leaseDurationSeconds": 1}
                await self.kube.replace(LEASE, lease)
        except KubeFault as fault:
            log.info("lease not released", extra={"reason": fault.reason})

    async def _stand(self) -> None:
        began = self.clock()
        try:
            lease = await self.kube.get(LEASE, self.name, self.namespace)
        except KubeFault as fault:
            if not fault.is_missing:
                raise
            await self.kube.create(LEASE, {"metadata": self._metadata(), "spec": self._spec({})})
            self._renewed_at = began
            return
        if not self._may_take(lease):
            self._renewed_at = None
            return
        await self.kube.replace(LEASE, {**lease, "spec": self._spec(lease.get("spec", {}))})
        self._renewed_at = began

    def _may_take(self, lease: Document) -> bool:
        spec = lease.get("spec", {})
        holder = spec.get("holderIdentity") or ""
        renewal = (holder, str(lease["metadata"]["resourceVersion"]))
        if renewal != self._seen:
            self._seen, self._seen_at = renewal, self.clock()
        length_s = max(float(spec.get("leaseDurationSeconds") or 0), self.terms.lease_s if holder else 0.0)
        return holder in {"", self.identity} or self.clock() - self._seen_at >= length_s

    def _metadata(self) -> Document:
        return {"name": self.name, "namespace": self.namespace}

    def _spec(self, before: Document) -> Document:
        stamp = write_instant(int(self.now())).removesuffix("Z") + ".000000Z"
        mine = before.get("holderIdentity") == self.identity
        return {
            "holderIdentity": self.identity,
            "leaseDurationSeconds": max(1, round(self.terms.lease_s)),
            "renewTime": stamp,
            "acquireTime": before.get("acquireTime", stamp) if mine else stamp,
            "leaseTransitions": int(before.get("leaseTransitions") or 0) + (0 if mine else 1),
        }
