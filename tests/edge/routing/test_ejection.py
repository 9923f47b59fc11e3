"""Ejecting and probing unreachable clusters."""

from __future__ import annotations

from edge.routing.ejection import EJECTION_S, Ejections


def test_an_unreachable_cluster_is_ejected_temporarily() -> None:
    ejections = Ejections()
    ejections.eject("a", 10.0)
    assert ejections.ejected(10.0) == {"a"}
    assert ejections.ejected(10.0 + EJECTION_S) == frozenset()


def test_only_one_request_probes_an_ejected_cluster() -> None:
    ejections = Ejections()
    ejections.eject("a", 0.0)
    ejections.start_probe("a", EJECTION_S)
    assert ejections.ejected(EJECTION_S) == {"a"}
    assert ejections.ejected(2 * EJECTION_S) == frozenset()


def test_a_responding_cluster_is_restored() -> None:
    ejections = Ejections()
    ejections.eject("a", 0.0)
    ejections.eject("b", 0.0)
    ejections.restore("a")
    ejections.restore("never failed")
    assert ejections.ejected(0.0) == {"b"}


def test_healthy_clusters_cost_nothing() -> None:
    ejections = Ejections()
    ejections.start_probe("a", 0.0)
    assert not ejections.until
