"""Fault shares, request counts and durations."""

import pytest

from edge.simulator.faults import FaultInjector, InvalidFault


def test_a_fault_ends_after_its_request_count() -> None:
    faults = FaultInjector()
    faults.switch_on("error", b'{"requests": 2}', now=0)
    assert [faults.trigger("error", f"r{n}", 0) is not None for n in range(3)] == [True, True, False]
    assert faults.describe(0) == {}


def test_a_fault_ends_after_its_duration() -> None:
    faults = FaultInjector()
    faults.switch_on("down", b'{"seconds": 5}', now=100)
    assert faults.next_end() == 105
    assert faults.active("down", 104.9) is not None
    assert faults.active("down", 105) is None
    assert faults.next_end() is None


def test_a_share_is_fixed_by_the_request() -> None:
    faults = FaultInjector(seed=7)
    faults.switch_on("reset", b'{"share": 0.3}', now=0)
    met = [faults.trigger("reset", f"r{n}", 0) is not None for n in range(1000)]
    assert met == [faults.trigger("reset", f"r{n}", 0) is not None for n in range(1000)]
    assert 230 < sum(met) < 370


def test_switching_off_one_leaves_the_others() -> None:
    faults = FaultInjector()
    faults.switch_on("slow", b"", now=0)
    faults.switch_on("hang", b"{}", now=0)
    faults.switch_off("slow")
    assert list(faults.describe(0)) == ["hang"]
    faults.switch_off()
    assert faults.describe(0) == {}


@pytest.mark.parametrize(
    ("kind", "parameters", "said"),
    [
        pytest.param("explode", b"{}", "no fault named 'explode'; choose from down, slow", id="unknown kind"),
        pytest.param("slow", b'{"facto": 2}', "unknown field `facto`", id="unknown parameter"),
        pytest.param("slow", b"{", "truncated", id="not JSON"),
        pytest.param("error", b'{"status": 200}', "status must be 400..599", id="an error that is none"),
        pytest.param("reset", b'{"after": -1}', "after must be 0 or more", id="before the first chunk"),
        pytest.param("error", b'{"retry_after": -1}', "retry_after must be 0 or more", id="a second ago"),
        pytest.param("error", b'{"requests": 0}', "requests must be 1 or more", id="for nobody"),
        pytest.param("error", b'{"requests": -1}', "requests must be 1 or more", id="for fewer than nobody"),
        pytest.param("hang", b'{"seconds": 0}', "seconds must be above 0", id="for no time"),
        pytest.param("slow", b'{"factor": 0}', "factor must be above 0", id="time that stands still"),
    ],
)
def test_an_invalid_fault_spec_changes_nothing(kind: str, parameters: bytes, said: str) -> None:
    faults = FaultInjector()
    with pytest.raises(InvalidFault, match=said):
        faults.switch_on(kind, parameters, now=0)
    assert faults.describe(0) == {}
