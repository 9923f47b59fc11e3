"""Which servers lose the credit for cached prompts."""

import pytest

from edge.routing.balancing.cache_detector import PrefixCacheDetector, without_cache


def record(events):
    """Each letter is a reported hit (R), a timed hit (T) or a miss (m)."""
    found = PrefixCacheDetector()
    for event in events:
        if event == "T":
            found.add_timing(1.0)
        else:
            found.add_report(1.0 if event == "R" else 0.0)
    return found


@pytest.mark.parametrize(
    ("histories", "expected"),
    [
        pytest.param(["", "mmm"], set(), id="too few misses"),
        pytest.param(["mm", "mm", ""], {"0", "1", "2"}, id="misses add up"),
        pytest.param(["m" * 20, "R"], {"0"}, id="one server caches"),
        pytest.param(["mmmm", "R", ""], {"0"}, id="an untried server beside both kinds"),
        pytest.param(["R" + "m" * 7, "R"], set(), id="evictions"),
        pytest.param(["R" + "m" * 8, "R"], {"0"}, id="a cache that was turned off"),
        pytest.param(["m" * 50 + "R", "m" * 50], {"1"}, id="a reported hit restores it"),
        pytest.param(["m" * 50 + "T", "R"], {"0"}, id="one short wait does not"),
        pytest.param(["Tm" * 20, "Tm" * 20], set(), id="a server that reports 0 for its hits"),
    ],
)
def test_servers_without_a_cache(histories, expected):
    records = {str(number): record(events) for number, events in enumerate(histories)}
    assert without_cache(records) == expected
