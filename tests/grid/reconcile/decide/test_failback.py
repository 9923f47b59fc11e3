"""A provider that reopens gets its traffic back in steps."""

from dataclasses import replace

import pytest

from grid.contract.overlay import Admission
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected
from grid.mesh.model import Drain
from grid.reconcile.observed_state import TlsResult
from grid.scoring.health import ProviderPhase
from tests.grid.kit.observed_states import NOW, VERIFIED, capacity, lab, settle
from tests.kit.overlays import candidate, current

EAST, WEST = "provider-east", "provider-west"


class Operator:
    def __init__(self, **spec):
        self.world, self.memory, self.now = lab(spec=spec), None, NOW
        self.run(20)

    def run(self, seconds, probe=VERIFIED, **east):
        """Reconcile once a second, and return east's percentage for each second in which it is open."""
        seen = []
        for _ in range(seconds):
            self.now += 1
            sample = {"at": self.now, "reading": int(self.now)}
            reports = (capacity(EAST, **sample, **east), capacity(WEST, **sample))
            world = replace(self.world, capacities=reports, site_probes={EAST: probe, WEST: VERIFIED})
            self.world, decision = settle(world, self.memory, self.now)
            self.memory, offered = decision.memory, self.world.stored[0].overlay.candidates
            seen += [
                c.ramp_percent for c in offered if (c.site, c.admission) == (EAST, Admission.NEW_AND_EXISTING)
            ]
        return seen

    def reopen(self):
        self.run(2, drain=Drain.ALL)
        return next(seen for _ in range(60) if (seen := self.run(1)))


@pytest.mark.parametrize(
    "outage",
    [
        {"phase": ProviderPhase.UNAVAILABLE},
        {"drain": Drain.EXISTING_ONLY},
        {"probe": replace(VERIFIED, found=TlsResult.PIN_MISMATCH)},
    ],
)
def test_traffic_returns_in_steps(outage):
    operator = Operator(failbackRamp="9s")
    assert operator.run(2, **outage) == []
    assert operator.run(60)[:11] == [10, 20, 30, 40, 50, 60, 70, 80, 90, 100, 100]


def test_a_new_leader_continues_a_ramp_and_starts_none():
    operator = Operator(failbackRamp="9s")
    operator.memory = None
    assert operator.run(1) == [100]
    assert operator.reopen() + operator.run(2) == [10, 20, 30]
    operator.memory = None
    assert operator.run(2) == [30, 40]
    assert operator.reopen() == [10]


def test_turning_the_ramp_on_or_off_takes_no_traffic_away():
    operator = Operator()
    assert operator.reopen() == [100]
    operator.world = replace(operator.world, networks=lab(spec={"failbackRamp": "1h"}).networks)
    assert operator.run(1) + operator.reopen() == [100, 10]
    operator.world = replace(operator.world, networks=lab().networks)
    assert operator.run(1) == [100]


@pytest.mark.parametrize("field", ["traffic_weight", "ramp_percent"])
@pytest.mark.parametrize("value", [0, -1, 1001, 1.5, True, "5"])
def test_readers_reject_weights_out_of_bounds(field, value):
    with pytest.raises(OverlayRejected, match=field):
        parse(current([candidate(**{field: value})]))
