"""What a sweep discards, repeats, restarts and judges. No lab runs."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from forge.app.faults.kinds import KINDS
from forge.fault_run.reset import (
    LabFacts,
    repeated_jobs,
    survey_of,
    written_volumes,
)
from forge.fault_run.workloads import Workload, lasting_volumes
from forge.host.mount_writes import MountWatch
from forge.plan.faults.records import Fault, FaultMode, FaultTarget, TargetType
from forge.plan.values import (
    Action,
    Change,
    Desired,
    Key,
    Need,
    Plan,
    Verb,
)
from forge.spec.services import Service
from forge.sweep.carryover import Layout, remembered_round, with_carryover_judged
from forge.sweep.outcomes import Outcome, Row
from forge.sweep.selection import Experiment
from tests.forge.kit.compose import write_files


def service(name, *needs, **fields):
    return Service.model_validate({"name": name, "image": "box", "dependsOn": list(needs), **fields})


def by_name(services):
    return {one.name: one for one in services}


SHOP = [
    service("db", volumes=["data:/data"]),
    service("a", "db"),
    service("b", "db"),
    service("proxy", "a", "b", volumes=["./conf:/conf"]),
]
ALL = {"db", "a", "b", "proxy"}
LAYOUT = Layout(by_name(SHOP), {name: {80} for name in ALL}, entrance="proxy")


def shop(*older, may_restart=False, **found):
    return survey_of(LabFacts(SHOP, list(map(Key.parse, older)), **found), may_restart=may_restart)


RESET_METHODS = {
    "a new lab": (shop(jobs={"a"}, tmpfs={"db": "/d"}), "discard", ""),
    "a new lab needs no restart": (shop(may_restart=True), "discard", ""),
    "an older service": (shop("service/a"), "none", "it did not make service/a"),
    "an older volume": (shop("volume/data"), "none", "it did not make volume/data"),
    "a written mount": (shop(written=["conf"]), "none", "the mounted path conf was written"),
    "a step's command": (shop(obstacles=["a command"]), "none", "a command"),
    "on request": (shop(written=["."], may_restart=True), "restart", "the lab's folder was written"),
}


@pytest.mark.parametrize(("survey", "reset_method", "reason"), RESET_METHODS.values(), ids=RESET_METHODS)
def test_what_happens_between_rounds(survey, reset_method, reason):
    assert (survey.reset_method, survey.reason) == (reset_method, reason)


@pytest.mark.parametrize(
    ("volume", "path", "lasts"),
    [
        ("emptyDir", "/data", False),
        ("persistentVolumeClaim", "/data", True),
        ("hostPath", "/run", False),
        ("configMap", "/data", False),
    ],
)
def test_which_data_outlives_a_pod(volume, path, lasts):
    pod = {
        "containers": [{"volumeMounts": [{"name": "v", "mountPath": path}]}],
        "volumes": [{"name": "v", volume: {}}],
    }
    target = FaultTarget(TargetType.WORKLOAD, "web", "dev", "Deployment", "default")
    workload = Workload(target, {"spec": {"template": {"spec": pod}}}, True)
    assert bool(list(lasting_volumes(workload))) == lasts


@pytest.mark.parametrize("mode", [FaultMode.KILL, FaultMode.PAUSE])
@pytest.mark.parametrize("had_no_pods", [True, False])
def test_a_fault_that_hit_no_pod_is_no_evidence(mode, had_no_pods):
    fault = Fault("dev/default/deployment/web", mode, 0.0, had_no_pods=had_no_pods)
    assert bool(KINDS[mode].missing_evidence(fault, None)) == had_no_pods


def row(name, outcome="down", **fields):
    return Row(Experiment("kill", f"service/{name}", name, **fields), Outcome(outcome), requests=9, failed=1)


UNRESTARTED = shop("service/proxy")
SURVIVED = row("a", "unaffected")
POD = Row(Experiment("kill", "dev/default/deployment/web", "web", pod="any"), Outcome.DOWN, requests=9)
OUTAGES = {
    "the first fault": (UNRESTARTED, [], row("b"), "down"),
    "the proxy may avoid the twin": (UNRESTARTED, [SURVIVED], row("b"), "not-judged"),
    "it may avoid both": (UNRESTARTED, [SURVIVED], row("b", "broken"), "not-judged"),
    "the twin failed with its database": (UNRESTARTED, [row("db")], row("b"), "not-judged"),
    "the proxy's folder may tell": (
        shop(written=["conf"], may_restart=True),
        [SURVIVED],
        row("b"),
        "not-judged",
    ),
    "the proxy was restarted": (shop("service/proxy", may_restart=True), [SURVIVED], row("b"), "down"),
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
    "new pods": (shop(), [replace(POD, outcome=Outcome.RECOVERED)], POD, "down"),
}


@pytest.mark.parametrize(("survey", "earlier", "outage", "expected"), OUTAGES.values(), ids=OUTAGES)
def test_an_outage_is_judged_unless_an_earlier_round_may_have_caused_it(survey, earlier, outage, expected):
    remembered = remembered_round(outage.experiment, earlier, survey, LAYOUT)
    assert with_carryover_judged(outage, remembered).outcome == expected


@pytest.mark.parametrize("can_reset", [False, True])
def test_only_a_lab_is_advised_to_pass_restart(can_reset):
    (note,) = with_carryover_judged(row("b"), SURVIVED.experiment, can_reset=can_reset).notes
    assert ("--restart" in note) == can_reset


@pytest.mark.parametrize(
    ("owners", "image", "expected"),
    [
        pytest.param({"b": "a"}, "other", set(), id="its sidecar"),
        pytest.param({"a": "vpn", "b": "vpn"}, "other", set(), id="two sidecars of one service"),
        pytest.param({"a": "vpn", "b": "vpn"}, "box", {"b"}, id="the same program twice"),
        pytest.param({"a": "vpn", "b": "vpn-2"}, "other", {"b"}, id="sidecars of two services"),
    ],
)
def test_the_ports_of_a_shared_network_make_no_stand_in(owners, image, expected):
    services = by_name([service("a"), service("b", image=image)])
    assert Layout(services, {"a": {80, 81}, "b": {80, 81}}, "", owners).stand_ins("a") == expected


@pytest.mark.parametrize(
    ("image", "ports", "command", "client", "expected"),
    [
        pytest.param("box", {81}, ["proxy"], [], set(), id="two programs in one image"),
        pytest.param("box", {80}, ["proxy"], [], {"b"}, id="they share a port"),
        pytest.param("box", {81}, ["serve"], [], {"b"}, id="they share a command"),
        pytest.param("box", {81}, ["proxy"], ["a", "b"], {"b"}, id="a third service uses both"),
        pytest.param("box", {81}, ["proxy"], ["a"], set(), id="it uses only one"),
        pytest.param("box", None, ["proxy"], [], {"b"}, id="the ports are unknown"),
        pytest.param(None, {81}, ["proxy"], [], {"b"}, id="processes of one program"),
    ],
)
def test_an_image_alone_makes_no_replica(image, ports, command, client, expected):
    fields = {"image": image} if image else {"command": "python3"}
    pair = [Service.model_validate({"name": name, **fields}) for name in "ab"]
    services = by_name([*pair, service("c", *client, image="other")])
    commands = {"a": ["serve"], "b": command}
    assert Layout(services, {"a": {80}, "b": ports, "c": {99}}, commands=commands).stand_ins("a") == expected


@pytest.mark.parametrize(
    ("action", "name", "expected"),
    [
        (Path.read_text, "rows", False),
        (Path.mkdir, "__pycache__", False),
        (Path.unlink, "rows", True),
        (Path.touch, "marker", True),
        (Path.mkdir, "data", True),
    ],
)
def test_a_mount_is_data_once_it_is_written(tmp_path, action, name, expected):
    (tmp_path / "rows").touch()
    mount = MountWatch(tmp_path)
    action(tmp_path / name)
    assert mount.is_written() == expected


@pytest.mark.parametrize("obstacle", ["closed", "large"])
def test_an_edit_is_found_beside_a_folder_that_cannot_be_listed(tmp_path, monkeypatch, obstacle):
    write_files(tmp_path, dict.fromkeys(["app.py", "data/a/1", "data/b/2", "data/c/3"], ""))
    scandir = os.scandir

    def refuse_data(path):  # a mode would not stop root
        if path == tmp_path / "data":
            raise PermissionError(path)
        return scandir(path)

    if obstacle == "closed":
        monkeypatch.setattr("os.scandir", refuse_data)
    else:
        monkeypatch.setattr("forge.host.mount_writes._MAX_ENTRIES", 3)
    assert MountWatch(tmp_path).is_written()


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
    actions = (Action(Change(Verb.UPDATE, Key.parse(changing))), Action(Change(verb, seed.key)))
    plan = Plan("lab", "docker", actions, desired={seed.key: seed})
    assert repeated_jobs(plan, ["done", "seed"]) == (["seed"] if is_repeated else [])


@pytest.mark.parametrize(
    ("image", "ports", "expected"),
    [("other", {80}, {"b"}), ("other", {81}, set()), ("box", {81}, {"b"}), ("box", set(), set())],
)
def test_a_stand_in_has_the_same_port_or_the_same_program(image, ports, expected):
    layout = Layout(by_name([service("a"), service("b", image=image)]), {"a": {80}, "b": ports})
    assert layout.stand_ins("a") == expected


@pytest.mark.parametrize(
    ("image", "ports", "expected"), [("other", None, {"b"}), ("box", {80}, {"b"}), ("other", {80}, set())]
)
def test_ports_that_cannot_be_seen_may_be_the_same(image, ports, expected):
    layout = Layout(by_name([service("a"), service("b", image=image)]), {"a": None, "b": ports})
    assert layout.stand_ins("a") == expected


@pytest.mark.parametrize(
    ("command", "expected"), [("exec redis-server b.conf", {"b"}), ("nginx", set()), ("uvicorn", set())]
)
def test_without_an_image_the_program_is_the_first_word_after_the_shell(command, expected):
    commands = {"a": "redis-server a.conf", "b": command}
    services = [
        Service.model_validate({"name": name, "command": ["sh", "-c", commands[name]]}) for name in commands
    ]
    assert Layout(by_name(services), {"a": {80}, "b": {81}}).stand_ins("a") == expected


@pytest.mark.parametrize(("used", "expected"), [(["a", "b"], True), (["a", "b", "c"], True), (["b"], False)])
def test_what_depends_on_a_server_is_its_standby_only_if_they_share_a_client(used, expected):
    graph = by_name([service("a"), service("b", "a"), service("c"), service("proxy", *used)])
    layout = Layout(graph, {name: {80} for name in ("a", "b", "proxy")}, entrance="proxy")
    assert ("b" in layout.stand_ins("a")) == ("a" in layout.stand_ins("b")) == expected


@pytest.mark.parametrize(("mentioned", "expected"), [({"a", "b"}, {"b"}), ({"a"}, set())])
def test_an_attached_client_that_names_both_servers_makes_one_a_standby(mentioned, expected):
    graph = by_name([service("a"), service("b", "a"), service("proxy")])
    layout = Layout(graph, {name: {80} for name in graph}, "proxy", mentioned_names={"proxy": mentioned})
    assert layout.stand_ins("a") == expected
