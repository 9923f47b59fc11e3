"""When a pod's tokens are renewed."""

from dataclasses import dataclass

import pytest

from forge.embedded.node.runtime.volume_manager import VolumeManager


@dataclass
class Clock:
    """The only dependency that the renewal time needs."""

    seconds: float

    def now(self):
        return self.seconds


@pytest.mark.parametrize(
    ("renewals", "expected"),
    [
        pytest.param([], None, id="no token"),
        pytest.param([160, 100.5], 0.5, id="the earliest renewal"),
        pytest.param([100], 3, id="a token that is still due is retried after a pause"),
        pytest.param([40, 160], 3, id="an overdue token"),
        pytest.param([40, 101], 1, id="an overdue token does not delay another"),
    ],
)
def test_the_wait_for_the_next_renewal(renewals, expected):
    tokens = {(f"audience-{at}", 600): ("token", at) for at in renewals}
    assert VolumeManager(Clock(100), tokens).renew_in_s() == expected
