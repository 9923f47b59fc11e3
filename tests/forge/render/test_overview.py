"""The table of `status`."""

from dataclasses import replace

import pytest

from forge.plan.details import Mark, detail_of
from forge.plan.objects import HelmRelease, ObjectRef
from forge.plan.readiness.states import Cause, Verdict
from forge.plan.reports.status import (
    Health,
    LabStatus,
    ResourceStatus,
    WorkloadStatus,
    with_unfinished_run,
)
from forge.plan.values import Key, Observed, Phase, Recorded, RecordPhase
from forge.render.details import why_down
from forge.render.overview import overview_lines
from forge.render.style import Style


def row(name, phase=Phase.PRESENT, unhealthy="", drift=(), workloads=()):
    key = Key.parse(name)
    health = Health.UNHEALTHY if unhealthy else Health.NONE
    return ResourceStatus(
        key, None, None, Observed(key, None, None, phase), health, unhealthy, drift, workloads=workloads
    )


def web(namespace, verdict, ready):
    return WorkloadStatus(
        "east", ObjectRef("apps/v1", "Deployment", namespace, "web"), verdict, ready, 1, 0, 1.0
    )


def shown(*rows, width=None):
    status = LabStatus("demo", "docker", True, "", (row("cluster/east", Phase.RUNNING), *rows))
    return overview_lines(status, 181.0, Style(), width)


def test_sound_steps_and_networks_are_left_out():
    step = row("step/east/a/01-helm", workloads=(web("shop", Verdict(), 1),))
    assert shown(row("network/lab"), step)[:6] == [
        "demo (docker): no problems",
        "",
        "NAME                   STATUS   READY  RESTARTS  AGE",
        "cluster/east           running",
        "  east/deployment/web  ready    1/1    0         3m",
        "",
    ]
    assert shown(step, width=45)[2].split() == ["NAME", "STATUS", "READY", "AGE"]


def test_a_problem_is_named_once_and_namesakes_get_their_namespace():
    workloads = (web("a", Verdict(), 1), web("b", Verdict(Cause.STARTING, "no probe passed"), 0))
    step = row("step/east/a/01-helm", unhealthy="Deployment b/web: no probe passed", workloads=workloads)
    lines = shown(step, row("certificate/api", Phase.BROKEN, drift=("tls.crt gone",)))
    assert lines[0] == "demo (docker): 2 problems"
    assert lines[-2:] == ["! east/b/deployment/web: no probe passed", "! certificate/api: tls.crt gone"]


def test_a_failed_command_stands_out_from_what_waits_for_it():
    names = ("01-exec", "02-manifest", "03-capture")
    command, *later = (
        replace(row(f"step/east/a/{name}", drift=("not created yet",)), live=None) for name in names
    )
    record = Recorded(command.key, RecordPhase.CREATING, at=5.0)
    command = replace(command, recorded=record, drift=("missing",))
    command = with_unfinished_run(command, 1.0, "failed", is_locked=False)
    lines = shown(command, *later)
    assert lines[4].split() == ["step/east/a/01-exec", "failed"]
    assert lines[-2:] == [
        "! step/east/a/01-exec: its last run did not finish",
        "! 2 resources are not created yet; `up` creates them",
    ]
    assert shown(later[0])[-1] == "! step/east/a/02-manifest: not created yet"


def test_further_addresses_get_lines_of_their_own_but_not_in_a_pipe():
    service = replace(row("service/mail", Phase.RUNNING), endpoints=("127.0.0.1:1025", "127.0.0.1:8025"))
    assert shown(service)[4].endswith("127.0.0.1:1025, 127.0.0.1:8025")
    first, second = shown(service, width=80)[4:6]
    assert first.index("127.0.0.1:1025") == second.index("127.0.0.1:8025")


@pytest.mark.parametrize(
    ("began_at", "outcome", "is_locked", "state"),
    [
        (1.0, "failed", False, "failed"),
        (1.0, "running", True, "applying"),
        (1.0, "running", False, "interrupted"),
        (9.0, "running", True, "failed"),
    ],
)
def test_a_step_that_has_not_succeeded(began_at, outcome, is_locked, state):
    step = row("step/east/a/01-helm", Phase.BROKEN, drift=("its last apply did not finish",))
    record = Recorded(step.key, RecordPhase.CREATING, at=5.0, releases=(HelmRelease("shop", "web"),))
    step = with_unfinished_run(replace(step, recorded=record), began_at, outcome, is_locked=is_locked)
    assert shown(step)[4].split() == ["step/east/a/01-helm", "(release", "web)", state]


@pytest.mark.parametrize(
    ("detail", "state", "why"),
    [
        (
            detail_of(Mark.UNREACHABLE, "timed out"),
            "not answering",
            "its API is unreachable: timed out",
        ),
        (detail_of(Mark.NODES_DOWN, "west is exited"), "stopped", "stopped outside Forge"),
    ],
)
def test_a_silent_api_server_is_not_a_stopped_cluster(detail, state, why):
    cluster = row("cluster/west", Phase.STOPPED)
    live = replace(cluster.live, detail=detail)
    lines = shown(replace(cluster, live=live, drift=(why_down(live, None, None),)))
    assert (lines[4], lines[-1]) == (f"cluster/west  {state}", f"! cluster/west: {why}")
