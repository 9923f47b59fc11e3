"""What Forge learns of a container whose engine shares neither its /proc nor its clock."""

import time
from datetime import UTC, datetime

import pytest

from forge.host.engine import clock
from forge.host.engine.listening import ports_in
from forge.plan.values import EndedRun, Key, Observed, Phase


@pytest.mark.parametrize(
    ("address", "state", "expected"),
    [
        pytest.param("00000000:1538", "0A", {5432}, id="IPv4"),
        pytest.param(f"{0:032}:1538", "0A", {5432}, id="IPv6"),
        pytest.param("0B00007F:9C41", "0A", set(), id="Docker's resolver"),
        pytest.param("020012AC:9C41", "01", set(), id="a client's connection"),
    ],
)
def test_only_a_containers_own_listener_shows_a_server(address, state, expected):
    assert ports_in(f"sl local_address remote st\n 0: {address} 00000000:0000 {state} 0:0\n\n") == expected


@pytest.mark.parametrize("hours", [-2, 0, 2])
def test_a_start_is_put_on_this_machines_clock(hours):
    ahead_s = hours * 3600

    def its_time():
        return datetime.fromtimestamp(time.time() + ahead_s, UTC).strftime("%Y-%m-%dT%H:%M:%S.%f123Z")

    lead = clock.lead_s(f"engine {hours}", its_time)
    assert (round(lead / 3600), bool(lead)) == (hours, bool(hours))
    assert clock.lead_s(f"engine {hours}", its_time) == lead
    runs = (EndedRun(ahead_s + 5, 3),)
    live = Observed(Key("service", "a"), None, None, Phase.RUNNING, started_at=ahead_s + 9, ended_runs=runs)
    moved = clock.on_our_clock(live, ahead_s)
    assert (moved.started_at, moved.ended_runs) == (9, (EndedRun(5, 3),))
