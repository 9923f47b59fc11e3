"""What a sweep does about the services whose code was edited."""

import pytest

from forge.errors import Unhealthy
from forge.fault_run.stale_lab import restarts_for_edits

EDITS = {"web": ["web.py"], "worker": ["worker.py"]}


def test_services_that_will_be_killed_are_restarted():
    assert restarts_for_edits(EDITS, {"web", "worker", "db"}, ignores_edits=False) == {"web", "worker"}


def test_any_other_service_stops_the_sweep():
    with pytest.raises(Unhealthy) as refused:
        restarts_for_edits(EDITS, {"web"}, ignores_edits=False)
    assert (refused.value.code, refused.value.why) == ("FG0945", "worker.py changed after worker started")


@pytest.mark.parametrize("killed", [set(), {"web", "worker"}])
def test_ignored_edits_neither_restart_nor_stop(killed):
    assert restarts_for_edits(EDITS, killed, ignores_edits=True) == set()
