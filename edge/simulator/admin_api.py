"""The simulator's admin API: inject faults and override the load metrics.

GET, DELETE  /faults
PUT, DELETE  /faults/{kind}    parameters as JSON
PUT, DELETE  /load             {"queue": 40, "kv": 0.9}
GET          /livez, /metrics, /status
"""

from collections.abc import Callable, Iterator
from functools import partial

import msgspec

from edge.simulator.faults import KINDS, InvalidFault
from edge.simulator.load import MetricOverrides
from edge.simulator.server import Simulator
from grid.telemetry import admin
from grid.telemetry.admin import AdminResponse, AdminRoute
from praxis_frozen import Frozen


class _OverrideRequest(msgspec.Struct, forbid_unknown_fields=True):
    queue: int | None = None
    kv: float | None = None


class SimulatorAdmin(Frozen):
    """Handlers of the simulator's admin API.

    `on_change` applies a fault change before the response is sent.
    """

    simulator: Simulator
    on_change: Callable[[], None]

    def pages(self) -> Iterator[AdminRoute]:
        yield admin.livez()
        yield admin.scrape(self.simulator.metrics.metrics)
        yield AdminRoute("/status", self.status)
        yield AdminRoute("/load", self.pin, "PUT")
        yield AdminRoute("/load", self.unpin, "DELETE")
        yield AdminRoute("/faults", self.list_faults)
        yield AdminRoute("/faults", partial(self.disable_fault, None), "DELETE")
        for kind in KINDS:
            yield AdminRoute(f"/faults/{kind}", partial(self.enable_fault, kind), "PUT")
            yield AdminRoute(f"/faults/{kind}", partial(self.disable_fault, kind), "DELETE")

    def list_faults(self, _: bytes = b"") -> AdminResponse:
        return admin.as_json(self.simulator.faults.describe(self.simulator.now()))

    def enable_fault(self, kind: str, body: bytes) -> AdminResponse:
        try:
            self.simulator.faults.switch_on(kind, body, self.simulator.now())
        except InvalidFault as error:
            return admin.as_json({"error": str(error)}, 400)
        self.on_change()
        return self.list_faults()

    def disable_fault(self, kind: str | None, _: bytes) -> AdminResponse:
        self.simulator.faults.switch_off(kind)
        self.on_change()
        return self.list_faults()

    def pin(self, body: bytes) -> AdminResponse:
        try:
            params = msgspec.json.decode(body or b"{}", type=_OverrideRequest)
        except msgspec.DecodeError as error:
            return admin.as_json({"error": str(error)}, 400)
        if (params.queue or 0) < 0 or not 0 <= (params.kv or 0) <= 1:
            return admin.as_json({"error": "queue must be 0 or more, kv must be 0..1"}, 400)
        self.simulator.load.pins = MetricOverrides(params.queue, params.kv)
        return self.status()

    def unpin(self, _: bytes) -> AdminResponse:
        self.simulator.load.pins = MetricOverrides()
        return self.status()

    def status(self, _: bytes = b"") -> AdminResponse:
        simulator, load = self.simulator, self.simulator.load
        return admin.as_json(
            {
                "provider": simulator.settings.provider,
                "instance": simulator.settings.instance,
                "running": load.running,
                "waiting": load.waiting,
                "kv": load.kv,
                "capacity": load.capacity,
                "faults": simulator.faults.describe(simulator.now()),
            }
        )
