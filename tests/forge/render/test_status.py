"""The status table fits the terminal without cutting a name."""

import pytest

from forge.plan.reports.status import LabStatus, resource_status
from forge.plan.values import Key, Observed, Phase
from forge.render.status import status_lines
from forge.render.style import Style

LIVE = (
    Observed(Key("step", "provider-east/provider-gateway/03-template-manifest"), None, None, Phase.PRESENT),
    Observed(
        Key("service", "overlay-sync-eu-west"),
        None,
        None,
        Phase.RUNNING,
        pid=1,
        started_at=0.0,
        address="127.100.64.10",
    ),
)


@pytest.mark.parametrize(("width", "tables"), [(80, 2), (100, 2), (160, 1)])
def test_the_table_fits(width: int, tables: int) -> None:
    rows = tuple(resource_status(live.key, None, None, live, None) for live in LIVE)
    lines = status_lines(LabStatus("lab", "docker", True, "up done", rows), 600.0, Style(), width)
    lines = [line for line in lines if not line.startswith("!")]
    assert max(map(len, lines)) <= width
    assert sum(line.startswith("RESOURCE") for line in lines) == tables
    for live in LIVE:
        assert any(
            {str(live.key), live.phase.value, live.address or "-"} <= set(line.split()) for line in lines
        )


def test_a_long_name_does_not_hide_restarts():
    live = Observed(Key("service", "a" * 70), None, None, Phase.RUNNING, restarts=11, address="10.0.0.1")
    rows = (resource_status(live.key, None, None, live, None),)
    assert (
        "11" in " ".join(status_lines(LabStatus("lab", "docker", True, "", rows), 0.0, Style(), 80)).split()
    )
