"""Which failures to pull an image stop helm."""

import pytest

from forge.stack.helm.pulls import PullHistory

BEFORE, BEGAN = "2027-01-01T00:00:00Z", "2027-01-01T00:01:00Z"
BACK_OFF, FAILED = "ImagePullBackOff", "ErrImagePull"


def pod(created, reason):
    return {
        "metadata": {"name": "web-0", "uid": "1", "creationTimestamp": created},
        "spec": {"containers": [{"name": "web", "image": "web:1"}]},
        "status": {"containerStatuses": [{"name": "web", "state": {"waiting": {"reason": reason}}}]},
    }


@pytest.mark.parametrize(
    ("created", "reasons", "stops_at"),
    [
        pytest.param(BEGAN, [FAILED, BACK_OFF, BACK_OFF], 2, id="a new pod gets a second attempt"),
        pytest.param(
            BEGAN, [FAILED, "ContainerCreating", FAILED, BACK_OFF], None, id="a success resets the time"
        ),
        pytest.param(BEGAN, ["InvalidImageName"], 0, id="an invalid name gets none"),
        pytest.param(BEFORE, [BACK_OFF] * 9, None, id="an old back-off proves nothing"),
        pytest.param(BEFORE, [BACK_OFF, FAILED, BACK_OFF, BACK_OFF], 3, id="an old pod fails again"),
        pytest.param(BEGAN, ["CrashLoopBackOff"] * 9, None, id="a crash is only progress"),
        pytest.param(BEGAN, ["CreateContainerConfigError"] * 9, None, id="so is a missing Secret"),
    ],
)
def test_looks_every_ten_seconds(created, reasons, stops_at):
    history = PullHistory(lambda _: ())
    found = [history.lasting_failure([pod(created, why)], BEGAN, 10.0 * n) for n, why in enumerate(reasons)]
    assert next((n for n, failure in enumerate(found) if failure), None) == stops_at


PULLING = 'Pulling: Pulling image "web:1"'
REFUSED = 'Failed: Failed to pull image "web:1": 503'
WAITING = 'BackOff: Back-off pulling image "web:1" (3 times)'
TWICE = " (2 times)"


@pytest.mark.parametrize(
    ("events", "stops"),
    [
        pytest.param([PULLING, REFUSED, WAITING], False, id="one failure"),
        pytest.param([REFUSED, WAITING, PULLING + TWICE], False, id="a slow retry"),
        pytest.param([PULLING + TWICE, REFUSED + TWICE, WAITING], True, id="the retry has failed"),
        pytest.param([REFUSED, PULLING + TWICE, REFUSED + "!"], True, id="it has failed in another way"),
        pytest.param([REFUSED + TWICE, PULLING + " (3 times)"], False, id="a third attempt is running"),
        pytest.param([REFUSED + TWICE, 'Pulling: Pulling image "proxy:1"'], True, id="another image's pull"),
    ],
)
def test_only_a_second_failure_in_the_events_counts(events, stops):
    history = PullHistory(lambda _: events)
    found = [history.lasting_failure([pod(BEGAN, BACK_OFF)], BEGAN, now) for now in (0.0, 600.0)]
    assert list(map(bool, found)) == [False, stops]
