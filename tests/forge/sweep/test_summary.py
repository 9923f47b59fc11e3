"""What a sweep says before its first fault and below its table, and which faults it adds only on request."""

from dataclasses import replace

import pytest

from forge.api.observations import TimelineEvent
from forge.fault_run.waits import Timing
from forge.sweep.carryover import Layout
from forge.sweep.estimate import estimated_s, replica_advice
from forge.sweep.outcomes import Outcome, Row, SweepResult, with_remarks
from forge.sweep.probe_times import ProbeHold, probe_hold
from forge.sweep.report import summary_lines
from forge.sweep.selection import (
    Experiment,
    OptIn,
    pods_left_out,
    requests_for_more,
    select,
    with_kills_opt_in,
)
from tests.forge.sweep.test_decisions import by_name, service


def on(name, fault="pause", **fields):
    return Experiment(fault, name if "/" in name else f"service/{name}", name, **fields)


def test_the_summary_begins_with_what_is_news():
    rows = [
        Row(on("proxy"), Outcome.DOWN, failed_share=1.0),
        Row(on("app-1"), Outcome.DOWN, failed_share=0.125),
        Row(on("cache"), Outcome.DOWN, failed_share=0.0),
        with_remarks(
            Row(on("queue"), Outcome.BROKEN), [TimelineEvent(0, "note", "", exit="worker exited with 1")]
        ),
    ]
    assert list(summary_lines(SweepResult(rows), 5)) == [
        "The lab never recovered from pause:queue.",
        "worker exited with 1 because of pause:queue.",
        "Single points of failure (no failover within 5 s): proxy, app-1 (12% of requests)",
        "Requests failed only after the restore of pause:cache.",
        "To accept these outages, add: --expect proxy --expect app-1 --expect cache",
    ]


@pytest.mark.parametrize("is_counted", [False, True])
def test_a_fault_that_nobody_asked_for_is_not_missing(is_counted):
    kill = on("db", "kill", skip_reason="a reason", is_unrequested=not is_counted)
    rows = [Row(on("db"), Outcome.RECOVERED), Row(kill, Outcome.SKIPPED)]
    assert ("1 of 2 faults were judged." in summary_lines(SweepResult(rows), 5)) == is_counted


POSSIBLE = [
    on("db"),
    on("db", "refuse"),
    on("dev/default/pod/db-1", kind_to_name="pod"),
    on("dev/default/pod/db-1", "kill", kind_to_name="pod", opt_in=OptIn("ask for it", has_row=True)),
]


@pytest.mark.parametrize(
    ("only", "expected", "left_out"),
    [
        ([], "pause:db", True),
        (["*", "kill:*"], "pause:db", True),
        (["*:*"], "pause:db", True),
        (["db"], "pause:db", False),
        (["refuse:*"], "refuse:db", False),
        (["*", "*/pod/*"], "pause:db pause:dev/default/pod/db-1", False),
        (["kill:dev/pod/db-1"], "kill:dev/default/pod/db-1", False),
        (["db-1"], "pause:dev/default/pod/db-1", False),
    ],
)
def test_refusals_and_lone_pods_must_be_named(only, expected, left_out):
    assert " ".join(str(one) for one in select(POSSIBLE, only, [], []) if not one.skip_reason) == expected
    assert pods_left_out(POSSIBLE, only, []) == (["dev/default/pod/db-1"] if left_out else [])


@pytest.mark.parametrize(
    ("only", "expected"),
    [
        ([], "db"),
        (["*", "kill:*", "*:*", "*/*"], "db"),
        (["*/node/*"], "dev/node/dev-worker"),
        (["dev-worker"], "dev/node/dev-worker"),
    ],
)
def test_nodes_must_be_named(only, expected):
    node = on("dev/node/dev-worker", kind_to_name="node")
    assert [one.label for one in select([on("db"), on("db", "kill"), node], only, [], [])][-1] == expected


ON_YOUR_LAB = [
    on("db"),
    on("db", "kill"),
    on("web", "kill"),
    on("cache", "kill", skip_reason="it has a tmpfs"),
    on("dev", "stop"),
]


@pytest.mark.parametrize(
    ("only", "expected", "run", "more"),
    [
        ([], [], "pause:db", "kill:* stop:*"),
        (["db"], ["db"], "pause:db", "kill:db"),
        (["*:*"], ["*"], "pause:db", "kill:* stop:*"),
        ([], ["kill:db"], "pause:db kill:db", "kill:* stop:*"),
        (["web"], ["kill:db"], "", "kill:web"),
        (["kill:*"], [], "kill:db kill:web", ""),
        (["kill:cache"], [], "kill:cache", ""),
        ([], ["kill:*", "stop:dev"], "pause:db kill:db kill:web stop:dev", ""),
    ],
)
def test_a_sweep_of_your_lab_kills_only_what_names_the_fault(only, expected, run, more):
    possible = with_kills_opt_in(ON_YOUR_LAB, expected)
    assert " ".join(str(one) for one in select(possible, only, [], expected) if not one.skip_reason) == run
    assert " ".join(requests_for_more(possible, only, [])) == more


def test_an_argument_keeps_its_meaning_in_a_namespace_called_node():
    web = on("dev/node/deployment/web")
    assert select([web, on("dev/node/dev-worker", kind_to_name="node")], ["dev/node/*"], [], []) == [web]


def test_an_argument_keeps_its_meaning_in_a_namespace_called_pod():
    web = on("dev/pod/deployment/web")
    assert select([*POSSIBLE, web], ["*/pod/*"], [], []) == [web]
    assert requests_for_more([*POSSIBLE, web], [], []) == []


@pytest.mark.parametrize(
    ("kind", "probes", "expected"),
    [
        pytest.param("Deployment", {}, ProbeHold(), id="no probe"),
        pytest.param("Deployment", {"readinessProbe": {"httpGet": {}}}, ProbeHold(36, 36), id="the defaults"),
        pytest.param(
            "StatefulSet", {"readinessProbe": {"periodSeconds": 2}}, ProbeHold(12, 0), id="a StatefulSet"
        ),
        pytest.param(
            "Deployment", {"readinessProbe": {"periodSeconds": 30}}, ProbeHold(96, 60), id="a minute at most"
        ),
        pytest.param(
            "Deployment",
            {"readinessProbe": {"periodSeconds": 2}, "livenessProbe": {"periodSeconds": 10}},
            ProbeHold(12, 12),
            id="a slow liveness probe",
        ),
        pytest.param(
            "Deployment",
            {"readinessProbe": {"periodSeconds": 2}, "livenessProbe": {"periodSeconds": 2}},
            ProbeHold(12, 0),
            id="one that would kill the pod",
        ),
    ],
)
def test_the_hold_that_a_probe_needs(kind, probes, expected):
    assert probe_hold(kind, {"containers": [{}, probes]}) == expected


def test_the_estimate_counts_cooldowns_between_replicas():
    layout = Layout(by_name([service("a"), service("b")]), {"a": {80}, "b": {80}})
    experiments = [on("a"), on("b"), replace(on("a", "kill"), skip_reason="no")]
    assert estimated_s(experiments, Timing(5, 2, 30, 10), layout, may_reset=False) == 10 + 30 + 10


@pytest.mark.parametrize(("count", "chosen"), [(2, 2), (8, 1), (12, 1)])
def test_the_advice_for_many_replicas_leaves_one(count, chosen):
    names = [f"app-{number}" for number in range(1, count + 1)]
    advice = "".join(replica_advice([on(name) for name in names], dict.fromkeys(names, "app")))
    skipped = [word.strip("' ") for word in advice.split("--skip")[1:]]
    assert sum(not one.skip_reason for one in select([on(name) for name in names], [], skipped, [])) == chosen
