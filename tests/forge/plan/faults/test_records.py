"""Parsing, matching and recording of faults."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.plan.faults.records import (
    KINDS,
    Fault,
    FaultMode,
    FaultTarget,
    TargetType,
    matching_faults,
    parse,
    with_fault,
    without_fault,
)
from forge.plan.values import Change, Key, Verb
from forge.render.causes import cause_text

NAME = st.from_regex(r"[a-z0-9]([a-z0-9-]{0,8}[a-z0-9])?", fullmatch=True)


@pytest.mark.parametrize(
    ("text", "target"),
    [
        ("web", FaultTarget(TargetType.EITHER, "web")),
        ("service/web", FaultTarget(TargetType.SERVICE, "web")),
        ("cluster/east", FaultTarget(TargetType.CLUSTER, "east")),
        ("east/deployment/sim", FaultTarget(TargetType.WORKLOAD, "sim", "east", "Deployment")),
        ("east/deploy/sim", FaultTarget(TargetType.WORKLOAD, "sim", "east", "Deployment")),
        ("east/StatefulSets/db", FaultTarget(TargetType.WORKLOAD, "db", "east", "StatefulSet")),
        ("east/shop/rs/old", FaultTarget(TargetType.WORKLOAD, "old", "east", "ReplicaSet", "shop")),
        ("east/node/east-worker", FaultTarget(TargetType.NODE, "east-worker", "east")),
        ("east/node/deploy/sim", FaultTarget(TargetType.WORKLOAD, "sim", "east", "Deployment", "node")),
    ],
)
def test_target_name_resolution(text: str, target: FaultTarget) -> None:
    assert parse(text) == target


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "empty"),
        ("east//sim", "empty"),
        ("east/job/sim", "'job' is not a scalable kind"),
        ("east/shop/node/east-worker", "a node has no namespace"),
        ("east/sim", "write SERVICE"),
        ("a/b/deploy/c/d", "write SERVICE"),
    ],
)
def test_an_invalid_target_reports_why(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse(text)


TARGETS = st.one_of(
    st.builds(
        FaultTarget, st.sampled_from([TargetType.SERVICE, TargetType.CLUSTER, TargetType.EITHER]), NAME
    ),
    st.builds(
        FaultTarget,
        st.just(TargetType.WORKLOAD),
        NAME,
        NAME,
        st.sampled_from(sorted(KINDS)),
        st.one_of(st.none(), NAME),
    ),
)


@given(TARGETS)
def test_a_target_is_read_back_as_it_was_written(target: FaultTarget) -> None:
    assert parse(str(target)) == target


def test_stopping_twice_keeps_the_original_replica_count() -> None:
    once = with_fault((), Fault("east/shop/deployment/sim", FaultMode.STOP, 1.0, 3, "uid"))
    twice = with_fault(once, Fault("east/shop/deployment/sim", FaultMode.KILL, 2.0, 0, "uid"))
    assert twice == (Fault("east/shop/deployment/sim", FaultMode.KILL, 1.0, 3, "uid"),)


def test_a_recreated_object_gets_a_new_fault_record() -> None:
    once = with_fault((), Fault("east/shop/deployment/sim", FaultMode.STOP, 1.0, 3, "uid"))
    assert with_fault(once, Fault("east/shop/deployment/sim", FaultMode.STOP, 2.0, 2, "new"))[0].replicas == 2


FAULTS = tuple(
    Fault(name, FaultMode.STOP, 1.0)
    for name in ("service/web", "cluster/web", "east/shop/deployment/web", "east/blog/deployment/web")
)


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("web", ["service/web", "cluster/web"]),
        ("service/web", ["service/web"]),
        ("east/deploy/web", ["east/shop/deployment/web", "east/blog/deployment/web"]),
        ("east/shop/deploy/web", ["east/shop/deployment/web"]),
        ("west/deploy/web", []),
        ("api", []),
    ],
)
def test_faults_are_matched_by_name(text: str, found: list[str]) -> None:
    assert [fault.name for fault in matching_faults(FAULTS, parse(text))] == found


def test_a_restored_fault_is_removed() -> None:
    assert [f.name for f in without_fault(FAULTS, "service/web")] == [f.name for f in FAULTS[1:]]


def test_its_cause_reads_as_a_sentence() -> None:
    fault = Fault("service/web", FaultMode.KILL, 1.0)
    assert cause_text(Change(Verb.START, fault.key, fault.ending)) == "undoes fault kill service/web"


def test_a_repeated_disk_fault_knows_that_the_service_has_written_since():
    first = Fault("disk-full:db", FaultMode.DISK_FULL, 1.0, unused_volumes=(Key("volume", "data"),))
    (again,) = with_fault([first], Fault("disk-full:db", FaultMode.DISK_FULL, 2.0))
    assert again.unused_volumes == ()
