"""Ejecting and probing unreachable clusters."""

from __future__ import annotations

from edge.routing.ejection import EJECTION_S, ClusterEjections


def test_who_could_not_be_reached_is_left_aside_for_a_while() -> None:
    ejections = ClusterEjections()
    ejections.eject("a", 10.0)
    assert ejections.ejected(10.0) == {"a"}
    assert ejections.ejected(10.0 + EJECTION_S) == frozenset()


def test_one_request_tries_and_those_behind_it_wait() -> None:
    ejections = ClusterEjections()
    ejections.eject("a", 0.0)
    ejections.start_probe("a", EJECTION_S)
    assert ejections.ejected(EJECTION_S) == {"a"}
    assert ejections.ejected(2 * EJECTION_S) == frozenset()


def test_who_answers_is_as_before() -> None:
    ejections = ClusterEjections()
    ejections.eject("a", 0.0)
    ejections.eject("b", 0.0)
    ejections.restore("a")
    ejections.restore("never failed")
    assert ejections.ejected(0.0) == {"b"}


def test_all_is_well_costs_nothing() -> None:
    ejections = ClusterEjections()
    ejections.start_probe("a", 0.0)
    assert not ejections.until
