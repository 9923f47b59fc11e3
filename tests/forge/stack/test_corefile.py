"""Adding a forward zone is idempotent and preserves the rest of the Corefile."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.stack.corefile import (
    flat_zones,
    forwards,
    with_flat_zones,
    with_forward_zone,
    with_marked_zones_of,
    with_zone_marked,
    without_marked_zones,
)

ROOT = ".:53 {\n    kubernetes cluster.local {\n        pods insecure\n    }\n    forward . /etc/resolv.conf\n}\n"
OURS = "lab.test:53 { # praxis-forge\n    errors\n    cache 30\n    forward . 10.0.0.2 10.0.0.3:5353\n}\n"
OTHER = "other.test {\n    forward . 1.1.1.1\n}\n"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param(ROOT, ROOT + OURS, id="new"),
        pytest.param(ROOT + OURS, ROOT + OURS, id="there already"),
        pytest.param(
            ROOT + OURS.replace("10.0.0.2", "10.9.9.9") + OTHER, ROOT + OURS + OTHER, id="other upstreams"
        ),
        pytest.param("lab.test {\n forward . 1.1.1.1\n}\n" + ROOT, OURS + ROOT, id="without a port"),
        pytest.param(
            OTHER.replace("other", "sub.lab"), OTHER.replace("other", "sub.lab") + OURS, id="a zone below it"
        ),
        pytest.param("# lab.test:53 {\n" + ROOT, "# lab.test:53 {\n" + ROOT + OURS, id="only in a comment"),
        pytest.param(ROOT.rstrip("\n"), OURS + ROOT.rstrip("\n"), id="no line end"),
        pytest.param("", OURS, id="empty"),
    ],
)
def test_a_zone_is_forwarded(before: str, after: str) -> None:
    assert with_forward_zone(before, "lab.test", ("10.0.0.2", "10.0.0.3:5353")) == after


@given(st.lists(st.sampled_from([ROOT, OTHER, OURS, "# a comment\n", "\n"]), max_size=6))
def test_forwarding_is_idempotent(blocks: list[str]) -> None:
    once = with_forward_zone("".join(blocks), "lab.test", ("10.0.0.2",))
    assert with_forward_zone(once, "lab.test", ("10.0.0.2",)) == once


@given(st.text(alphabet="lab.test:53 {}\n#x", max_size=60))
def test_any_corefile_gets_the_zone_exactly_once(text: str) -> None:
    assert with_forward_zone(text, "lab.test", ("10.0.0.2",)).count("forward . 10.0.0.2") == 1


@pytest.mark.parametrize("own", [ROOT, ROOT.rstrip("\n"), ROOT + OTHER, ""])
def test_marked_zones_move_to_another_text_and_leave_it_as_it_was(own):
    flat = flat_zones("east.test", {"west.test": "10.0.0.9"})
    source = with_flat_zones(ROOT + OURS, flat)
    moved = with_marked_zones_of(source, own)
    assert (moved.count(OURS), moved.count(flat)) == (1, 1)
    assert without_marked_zones(moved) == own
    assert with_marked_zones_of(source, moved).count("lab.test") == 1


def test_a_zone_without_its_mark_is_no_drift_and_can_be_marked():
    unmarked = ROOT + OURS.replace(" # praxis-forge", "")
    assert forwards(unmarked, "lab.test", ("10.0.0.2", "10.0.0.3:5353"))
    assert not forwards(unmarked, "lab.test", ("10.0.0.2",))
    assert with_zone_marked(unmarked, "lab.test") == ROOT + OURS
