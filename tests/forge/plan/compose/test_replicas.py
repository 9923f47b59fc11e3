"""Which containers a change of the number of replicas leaves over."""

import pytest

from forge.plan.compose.replicas import surplus_replicas


@pytest.mark.parametrize(
    ("wanted", "existing", "surplus"),
    [
        pytest.param("db-1 db-2", "db", "db", id="from one to two"),
        pytest.param("db", "db-1 db-2", "db-1 db-2", id="from two to one"),
        pytest.param("db-1 db-2", "db-1 db-2 db-3", "db-3", id="from three to two"),
        pytest.param("db", "db db-1 db-2", "db-1 db-2", id="after an interrupted change"),
        pytest.param("db", "db db-2", "", id="a numbered service of another file"),
        pytest.param("db", "db-1 db-9", "db-1", id="a numbered service of this file"),
        pytest.param("db", "db web-1 web-2", "", id="the replicas of a service outside the run"),
    ],
)
def test_only_former_replicas_of_the_selected_service_are_surplus(wanted, existing, surplus):
    replicas = {"db": wanted.split(), "web": ["web"], "db-9": ["db-9"]}
    declared = [*wanted.split(), "web", "db-9"]
    assert surplus_replicas(replicas, wanted.split(), declared, existing.split()) == set(surplus.split())
