"""What a sweep discards, repeats, restarts and judges. No lab runs."""

import math
from dataclasses import replace
from pathlib import Path

import pytest

from forge.app.faults.kinds import KINDS
from forge.host.mount_writes import MountWatch
from forge.plan.faults import Fault, FaultMode, FaultTarget, TargetType
from forge.plan.lifetimes import has_run_as_job
from forge.plan.renewal import (
    LabFacts,
    Renewal,
    StaleSetup,
    loss_by_edit,
    repeated_jobs,
    services_to_end,
    stale_setups,
    survey_of,
    written_volumes,
)
from forge.plan.service_graph import ServiceGraph
from forge.plan.values import (
    Action,
    Change,
    Desired,
    Key,
    Need,
    Observed,
    Phase,
    Plan,
    Recorded,
    RecordPhase,
    Verb,
)
from forge.spec.lifetime import Lifetime
from forge.spec.services import Service
from forge.sweep.carryover import Layout, may_need_setup, with_carryover_judged
from forge.sweep.outcomes import Outcome, Row
from forge.sweep.selection import Experiment
from forge.sweep.workloads import Workload, with_clusters


def service(name, *needs, **fields):
    return Service.model_validate({"name": name, "image": "box", "dependsOn": list(needs), **fields})


SHOP = [
    service("db", volumes=["data:/data"]),
    service("a", "db"),
    service("b", "db"),
    service("proxy", "a", "b", volumes=["./conf:/conf"]),
]
ALL = {"db", "a", "b", "proxy"}
LAYOUT = Layout(ServiceGraph(SHOP), {name: {80} for name in ALL}, entrance="proxy")
SEED = service("seed", "db")
ENROL = service("seed", "proxy")


def shop(job=None, **found):
    return LabFacts([*SHOP, job], jobs={job.name}, **found) if job else LabFacts(SHOP, **found)


RENEWALS = {
    "a new lab": (shop(SEED), "discard db a b proxy seed"),
    "a tmpfs that the sweep filled": (shop(SEED, tmpfs={"db": "/d"}), "discard db a b proxy seed"),
    "the same, beside other data": (shop(tmpfs={"db": "/d"}, written=["conf"]), "restart db a b proxy"),
    "an older tmpfs": (shop(tmpfs={"db": "/d"}, running=ALL), "restart a b proxy"),
    "an older tmpfs on top": (shop(tmpfs={"proxy": "/d"}, running=ALL), "none"),
    "an older volume": (shop(volumes=["data"]), "restart db a b proxy"),
    "a job on an older volume": (shop(SEED, volumes=["data"]), "restart a b proxy"),
    "a job beside a written folder": (shop(SEED, written=["conf"]), "restart a b proxy"),
    "a job beside a container's files": (shop(SEED, with_files={"db"}), "restart a b proxy"),
    "a job of a running lab": (shop(SEED, running=ALL), "restart a b proxy"),
    "a job started by hand": (shop(service("seed", "db", autoStart=False)), "restart a b proxy"),
    "a job that names a server": (
        shop(service("seed", env={"U": "http://a/"}), running=ALL),
        "restart b proxy",
    ),
    "a job that may work outside the lab": (shop(service("seed")), "none"),
    "a job that has set up the proxy": (shop(ENROL, running=ALL), "none"),
    "a job beside older pods": (shop(SEED, clusters=["dev"], has_pods=True), "none"),
    "what may be an unfinished job": (shop(possible_jobs=["a"], volumes=["data"]), "restart b proxy"),
    "a step's command": (shop(commands=["step/x"]), "none"),
}


@pytest.mark.parametrize(("facts", "expected"), RENEWALS.values(), ids=RENEWALS)
def test_what_runs_again_between_rounds(facts, expected):
    renewal = survey_of(facts).renewal
    assert [renewal, *(one.name for one in services_to_end(facts, renewal))] == expected.split()


def test_a_job_cannot_have_set_up_what_waits_for_it():
    services = [service("seed"), service("db"), service("web", {"name": "seed", "condition": "completed"})]
    assert survey_of(LabFacts(services, jobs={"seed"})).spared == {"db"}


@pytest.mark.parametrize(
    ("volume", "path", "older", "obstacles", "expected"),
    [
        ("emptyDir", "/data", ["dev"], [], Renewal.NONE),
        ("emptyDir", "/data", [], [], Renewal.DISCARD),
        ("emptyDir", "/run", ["dev"], [], Renewal.RESTART),
        ("persistentVolumeClaim", "/data", [], [], Renewal.NONE),
        ("configMap", "/data", ["dev"], [], Renewal.RESTART),
        ("configMap", "/data", [], ["Forge did not create cluster dev"], Renewal.NONE),
    ],
)
def test_pods_are_replaced_only_if_nothing_is_lost(volume, path, older, obstacles, expected):
    pod = {
        "containers": [{"volumeMounts": [{"name": "v", "mountPath": path}]}],
        "volumes": [{"name": "v", volume: {}}],
    }
    target = FaultTarget(TargetType.WORKLOAD, "web", "dev", "Deployment", "default")
    workload = Workload(target, {"spec": {"template": {"spec": pod}}}, True)
    assert survey_of(with_clusters(LabFacts(clusters=older), [workload], obstacles)).renewal is expected


@pytest.mark.parametrize("mode", [FaultMode.KILL, FaultMode.PAUSE])
@pytest.mark.parametrize("had_no_pods", [True, False])
def test_a_fault_that_hit_no_pod_is_no_evidence(mode, had_no_pods):
    fault = Fault("dev/default/deployment/web", mode, 0.0, had_no_pods=had_no_pods)
    assert bool(KINDS[mode].missing_evidence(fault, None)) == had_no_pods


@pytest.mark.parametrize(
    ("lifetime", "phase", "recorded", "expected"),
    [
        (Lifetime.JOB, Phase.FAILED, {}, True),
        (Lifetime.JOB, None, {}, True),
        (Lifetime.UNKNOWN, None, {}, True),
        (Lifetime.UNKNOWN, Phase.COMPLETED, {"left_as": Phase.RUNNING}, True),
        (Lifetime.UNKNOWN, Phase.COMPLETED, {"has_listened": True}, False),
        (Lifetime.UNKNOWN, Phase.STOPPED, {"resume": True}, False),
        (Lifetime.UNKNOWN, None, {"left_as": Phase.RUNNING}, False),
        (Lifetime.UNKNOWN, Phase.COMPLETED, {"resume": True}, False),
        (Lifetime.UNKNOWN, Phase.BROKEN, {}, False),
        (Lifetime.SERVER, None, {}, False),
    ],
)
def test_what_counts_as_a_job_that_has_run(lifetime, phase, recorded, expected):
    key = Key("service", "a")
    live = phase and Observed(key, None, None, phase)
    assert has_run_as_job(lifetime, live, Recorded(key, RecordPhase.CREATED, **recorded)) == expected


@pytest.mark.parametrize(
    ("facts", "restarted", "expected"),
    [
        (shop(SEED), "a", []),
        (shop(SEED), "db", [StaleSetup("seed", "db", has_disk=True)]),
        (shop(SEED, tmpfs={"db": "/d"}), "db", [StaleSetup("seed", "db", has_disk=False)]),
        (LabFacts([service("db"), SEED], jobs={"seed"}), "db", [StaleSetup("seed", "db", has_disk=False)]),
    ],
)
def test_a_server_that_is_newer_than_its_job_may_lack_its_set_up(facts, restarted, expected):
    starts = dict.fromkeys(ALL, 1) | {"seed": 2, restarted: 3}
    live = {
        name: Observed(Key("service", name), None, None, Phase.RUNNING, started_at=at)
        for name, at in starts.items()
    }
    assert list(stale_setups(facts, live, 4)) == expected


def row(name, outcome="down", **fields):
    return Row(Experiment("kill", f"service/{name}", name, **fields), Outcome(outcome), requests=9, failed=1)


UNRESTARTED = shop(ENROL, running=ALL)
SURVIVED = row("a", "unaffected")
POD = Row(Experiment("kill", "dev/default/deployment/web", "web", pod="any"), Outcome.DOWN, requests=9)
OUTAGES = {
    "the first fault": (UNRESTARTED, [], row("b"), "down"),
    "the proxy may avoid the twin": (UNRESTARTED, [SURVIVED], row("b"), "not-judged"),
    "it may avoid both": (UNRESTARTED, [SURVIVED], row("b", "broken"), "not-judged"),
    "the twin failed with its database": (UNRESTARTED, [row("db")], row("b"), "not-judged"),
    "the proxy's folder may tell": (shop(written=["conf"]), [SURVIVED], row("b"), "not-judged"),
    "the proxy was restarted": (shop(SEED, volumes=["data"]), [SURVIVED], row("b"), "down"),
    "all was discarded": (shop(), [SURVIVED], row("b"), "down"),
    "nothing had failed over": (UNRESTARTED, [row("a")], row("b"), "down"),
    "it was down before": (UNRESTARTED, [row("b"), SURVIVED], row("b"), "down"),
    "it is expected": (UNRESTARTED, [SURVIVED], row("b", is_outage_expected=True), "down"),
    "only it was hit before": (UNRESTARTED, [row("b", "recovered")], row("b"), "down"),
    "the twin's round did not run": (UNRESTARTED, [replace(SURVIVED, requests=0)], row("b"), "down"),
    "it failed no request": (UNRESTARTED, [SURVIVED], replace(row("b", "broken"), failed=0), "broken"),
    "it recovered": (UNRESTARTED, [SURVIVED], row("b", "recovered"), "recovered"),
    "the only database": (UNRESTARTED, [SURVIVED], row("db"), "down"),
    "the entrance": (UNRESTARTED, [SURVIVED], row("proxy"), "down"),
    "another pod": (UNRESTARTED, [replace(POD, outcome=Outcome.RECOVERED)], POD, "not-judged"),
    "new pods": (shop(clusters=["dev"]), [replace(POD, outcome=Outcome.RECOVERED)], POD, "down"),
}


@pytest.mark.parametrize(("facts", "earlier", "outage", "expected"), OUTAGES.values(), ids=OUTAGES)
def test_an_outage_is_judged_unless_an_earlier_round_may_have_caused_it(facts, earlier, outage, expected):
    assert with_carryover_judged(outage, earlier, survey_of(facts), LAYOUT).outcome == expected


@pytest.mark.parametrize(
    ("target", "restarted", "expected"), [("a", "proxy", True), ("a", "db", False), ("db", "proxy", False)]
)
def test_a_failover_may_need_what_a_job_has_set_up(target, restarted, expected):
    assert may_need_setup(row(target), [StaleSetup("seed", restarted, has_disk=True)], LAYOUT) == expected


@pytest.mark.parametrize(
    ("action", "name", "since", "expected"),
    [
        (Path.read_text, "rows", math.inf, False),
        (Path.mkdir, "__pycache__", math.inf, False),
        (Path.read_text, "rows", 1, True),
        (Path.unlink, "rows", math.inf, True),
        (Path.touch, "marker", math.inf, True),
        (Path.mkdir, "data", math.inf, True),
    ],
)
def test_a_mount_is_data_once_it_is_written(tmp_path, action, name, since, expected):
    (tmp_path / "rows").touch()
    mount = MountWatch(tmp_path, since)
    action(tmp_path / name)
    assert mount.is_written() == expected


def test_only_the_volumes_that_services_write_are_theirs():
    db = Service.model_validate({"name": "db", "image": "x", "volumes": ["data:/data", "seed:/seed:ro"]})
    existing = [Key("volume", name) for name in ("data", "seed", "db", "db/var/lib", "other/var/lib")]
    found = written_volumes([db], [*existing, Key("service", "db")])
    assert [key.name for key in found] == ["data", "db/var/lib"]


@pytest.mark.parametrize(
    ("verb", "changing", "is_repeated"),
    [
        (Verb.CREATE, "service/db", True),
        (Verb.START, "service/db", True),
        (Verb.REPLACE, "service/db", True),
        (Verb.UPDATE, "image/box", True),
        (Verb.UPDATE, "service/db", False),
        (Verb.WAIT, "image/box", False),
    ],
)
def test_which_plans_repeat_a_job(verb, changing, is_repeated):
    seed = Desired(
        Key("service", "seed"), "", "", None, (Need(Key("image", "box")), Need(Key("service", "db")))
    )
    actions = (Action(Change(Verb.UPDATE, Key.parse(changing), "")), Action(Change(verb, seed.key, "")))
    plan = Plan("lab", "docker", actions, desired={seed.key: seed})
    assert repeated_jobs(plan, ["done", "seed"]) == (["seed"] if is_repeated else [])


def test_files_carry_a_failover_only_in_a_service_that_chooses_among_others():
    facts = LabFacts([*SHOP, service("cache")], with_files={"cache", "a", "proxy"})
    assert survey_of(facts).remembering == {"db", "proxy"}


@pytest.mark.parametrize(
    ("image", "ports", "expected"),
    [("other", {80}, {"b"}), ("other", {81}, set()), ("box", {81}, {"b"}), ("box", set(), set())],
)
def test_a_stand_in_has_the_same_port_or_the_same_program(image, ports, expected):
    layout = Layout(ServiceGraph([service("a"), service("b", image=image)]), {"a": {80}, "b": ports})
    assert layout.stand_ins("a") == expected


@pytest.mark.parametrize(
    ("facts", "edited", "loses"),
    [
        (shop(SEED), "db", False),
        (shop(ENROL), "proxy", False),
        (shop(SEED), "removed", False),
        (shop(tmpfs={"removed": "/d"}), "removed", True),
        (LabFacts([service("db"), SEED], jobs={"seed"}), "db", True),
    ],
)
def test_which_edits_lose_data_in_memory(facts, edited, loses):
    assert bool(loss_by_edit(facts, edited)) == loses


@pytest.mark.parametrize(
    ("command", "expected"), [("exec redis-server b.conf", {"b"}), ("nginx", set()), ("uvicorn", set())]
)
def test_without_an_image_the_program_is_the_first_word_after_the_shell(command, expected):
    commands = {"a": "redis-server a.conf", "b": command}
    services = [
        Service.model_validate({"name": name, "command": ["sh", "-c", commands[name]]}) for name in commands
    ]
    assert Layout(ServiceGraph(services), {"a": {80}, "b": {81}}).stand_ins("a") == expected


@pytest.mark.parametrize(("used", "expected"), [(["a", "b"], True), (["a", "b", "c"], True), (["b"], False)])
def test_what_depends_on_a_server_is_its_standby_only_if_they_share_a_client(used, expected):
    graph = ServiceGraph([service("a"), service("b", "a"), service("c"), service("proxy", *used)])
    layout = Layout(graph, dict.fromkeys(("a", "b", "proxy"), (80,)), entrance="proxy")
    assert ("b" in layout.stand_ins("a")) == ("a" in layout.stand_ins("b")) == expected


@pytest.mark.parametrize(
    ("seed", "restarts", "started_at", "is_stale"),
    [
        (SEED, 0, 2, False),
        (SEED, 1, 4, False),
        (SEED, 1, 5, True),
        (service("seed", args=["db"]), 0, 3, False),
    ],
)
def test_a_server_that_its_job_may_have_waited_for_can_start_until_the_lab_is_set_up(
    seed, restarts, started_at, is_stale
):
    job = Observed(Key("service", "seed"), None, None, Phase.COMPLETED, started_at=2)
    live = {"seed": job, "db": replace(job, started_at=started_at, restarts=restarts)}
    assert bool(list(stale_setups(shop(seed), live, 4))) == is_stale


@pytest.mark.parametrize("judged", [SURVIVED, row("a", "broken"), row("a", is_outage_expected=True)])
def test_a_lost_set_up_explains_only_an_unexpected_outage(judged):
    assert not may_need_setup(judged, [StaleSetup("seed", "proxy", has_disk=True)], LAYOUT)
