"""`evidence diff` reports restarts, and ignores the precision of a stored start time."""

import pytest

from forge.app.evidence import ServiceSnapshot, compare


@pytest.mark.parametrize(
    ("started_at", "changed"),
    [(1798197705.512096, []), (1798197705.513, ["started_at"]), (None, ["started_at"])],
    ids=["truncated to microseconds", "a millisecond later", "not started"],
)
def test_start_times(started_at, changed):
    before, after = (
        {"web": ServiceSnapshot("id", 7, at, 0, "running")} for at in (1798197705.5120971, started_at)
    )
    assert [change.field for change in compare(before, after)] == changed
