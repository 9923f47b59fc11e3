"""Links as resources, the faults on top of them, and what is refused before any change."""

import json
import re
from dataclasses import replace

import pytest

from forge.app import services
from forge.app import stop as pause
from forge.app.faults import inject as fault
from forge.app.faults import timer as fault_timer
from forge.app.faults.network import TrafficOptions
from forge.app.status import status
from forge.app.up import up as run_up
from forge.errors import ForgeError, OperationFailed
from forge.plan.faults.records import Direction, FaultMode
from forge.plan.values import Key
from forge.render.causes import cause_text
from forge.render.status import status_lines
from forge.render.style import Style
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Machine
from tests.forge.kit.fake_lab import HEAD
from tests.forge.spec.reading import told

pytestmark = pytest.mark.slow

AB = {"between": ["a", "b"], "delay": "40ms", "loss": "2%"}
DECLARED = {"a>b": "40ms delay, 2% loss", "b>a": "40ms delay, 2% loss"}
ON_NETWORK = {"image": "app:1", "network": "environment"}


def text(*links, clusters=("a", "b", "c"), args=()):
    spec = {
        "network": {"loadBalancer": {"type": "none"}, "links": links},
        "clusters": [c if isinstance(c, dict) else {"name": c, "nodeImage": "node:1"} for c in clusters],
        "services": [
            {"name": "db", "args": args, **ON_NETWORK},
            {"name": "web", **ON_NETWORK},
            {"name": "outside", "image": "app:1"},
        ],
    }
    return "".join(f"  {key}: {json.dumps(value)}\n" for key, value in spec.items())


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    return FakeClusterLab(tmp_path / "lab", Machine())


def up(lab, *links, **more):
    lab.write(HEAD + text(*links, **more))
    plan, outcome = lab.up()
    assert outcome.is_complete
    changes = (action.change for action in plan.actions)
    return [f"{c.verb} {c.key}: {cause_text(c)}" for c in changes if c.key.kind == "link"]


def paths(lab):
    return {f"{sender.name}>{receiver.name}": str(how) for (sender, receiver), how in lab.fleet.paths.items()}


def inject(lab, how, *names, **options):
    traffic = TrafficOptions(**options)
    done = fault.inject(
        lab.lab, names, FaultMode(how), lab.listener, lab.cancel, request=lab.request, traffic=traffic
    )
    return [one.name for one in done]


def restore(lab, *names):
    assert fault.restore(lab.lab, names, lab.listener, lab.cancel, request=lab.request)[1].is_complete


def test_links_are_planned_updated_and_removed(lab):
    assert up(lab, AB) == ["create link/a:b: not found; 40ms delay, 2% loss each way"]
    assert (up(lab, AB), paths(lab)) == ([], DECLARED)
    assert up(lab, AB, {"from": ["b"], "to": ["a", "db"], "loss": "0%", "rate": "10Mbit"}) == [
        "update link/a:b: configuration differs; 40ms delay, 2% loss to b and 40ms delay, 10Mbit to a",
        "create link/b:db: not found; 10Mbit to db",
    ]
    assert paths(lab) == {"a>b": DECLARED["a>b"], "b>a": "40ms delay, 10Mbit", "b>db": "10Mbit"}
    assert up(lab) == [f"remove link/{name}: no longer in forge.yaml" for name in ("a:b", "b:db")]
    assert paths(lab) == {}


def test_status_sees_drift_and_up_repairs_it(lab):
    up(lab, AB)
    lab.fleet.paths = {}
    rows = status(lab.lab, lab.notes.append, lab.request).rows
    assert {str(row.key): row.drift for row in rows if row.drift} == {"link/a:b": ("it was lost",)}
    assert up(lab, AB) == ["update link/a:b: it was lost; 40ms delay, 2% loss each way"]
    assert paths(lab) == DECLARED


def test_start_and_down_handle_links(lab):
    up(lab, AB)
    pause.stop(lab.lab, lab.notes.append, lab.cancel, lab.request)
    lab.fleet.paths = {}
    assert pause.start(lab.lab, lab.listener, lab.cancel, lab.request)[1].is_complete
    assert paths(lab) == DECLARED
    lab.fleet.calls.clear()
    lab.down()
    assert lab.lab.store.read() is None
    assert "apply_links" not in lab.fleet.calls


def test_a_restarted_service_gets_its_links_and_faults_again(lab):
    up(lab, {"between": ["db", "web"], "delay": "5ms"})
    inject(lab, "partition", "db", peers=("a",), direction=Direction.IN)
    lab.fleet.paths = {}
    services.restart(lab.lab, ["db"], lab.listener, lab.cancel, lab.request)
    assert paths(lab) == {"db>web": "5ms delay", "web>db": "5ms delay", "a>db": "100% loss"}


def test_faults_add_to_a_link_and_restore_to_it(lab):
    up(lab, AB)
    assert inject(lab, "delay", "a", peers=("b",), delay_s=0.1) == ["delay:a:b"]
    assert inject(lab, "loss", "a", direction=Direction.OUT, loss=0.5) == ["loss-out:a"]
    lossy = {"a>b": "140ms delay, 51% loss", "a>c": "50% loss", "a>db": "50% loss", "a>web": "50% loss"}
    assert paths(lab) == {**lossy, "b>a": "140ms delay, 2% loss"}
    assert status(lab.lab, lab.notes.append, lab.request).ok
    restore(lab, "loss-out:a")
    inject(lab, "delay", "a", peers=("b",), delay_s=0.2)
    assert paths(lab) == dict.fromkeys(DECLARED, "240ms delay, 2% loss")
    restore(lab, "a")
    assert (paths(lab), fault.active_faults(lab.lab)) == (DECLARED, ())


def test_two_sides_are_cut_at_once_and_up_heals_them(lab):
    up(lab, AB)
    lab.fleet.calls.clear()
    assert inject(lab, "partition", "a", "c", peers=("b",)) == ["partition:a:b", "partition:c:b"]
    assert lab.fleet.calls == ["apply_links"]
    assert paths(lab) == dict.fromkeys(("a>b", "b>a", "b>c", "c>b"), "100% loss")
    up(lab, AB)
    assert (paths(lab), fault.active_faults(lab.lab)) == (DECLARED, ())


def test_restoring_traffic_starts_nothing_and_applies_no_edit(lab):
    up(lab, AB)
    inject(lab, "delay", "a", delay_s=1)
    inject(lab, "stop", "a")
    lab.write(HEAD + text())
    restore(lab, "delay:a")
    assert [str(one) for one in fault.active_faults(lab.lab)] == ["fault stop cluster/a"]
    assert paths(lab) == DECLARED


def test_a_fault_that_ends_while_a_restore_waits_for_the_lock_is_no_error(lab):
    up(lab, AB)
    assert run_up(lab.lab, lab.listener, lab.cancel, replace(lab.request, only=(Key("fault", "delay:a"),)))[
        1
    ].is_complete
    assert paths(lab) == DECLARED


def test_a_failed_restore_keeps_the_fault(lab):
    up(lab)
    inject(lab, "delay", "a", delay_s=1)
    lab.fleet.fail["apply_links"] = [OperationFailed("FG0827", "tc failed")]
    assert not lab.up()[1].is_complete
    assert len(fault.active_faults(lab.lab)) == 1


@pytest.mark.parametrize(
    ("how", "name", "options", "error"),
    [
        ("delay", "a", {"delay_s": 1}, "FG0825: cannot apply fault delay:a: .*sch_netem"),
        ("delay", "a", {"delay_s": 61}, "FG0783.*at most 60s"),
        ("loss", "a", {"loss": float("nan")}, "FG0783.*above 0%"),
        ("stop", "a", {"peers": ("b",)}, "FG0783.*does not take"),
        ("partition", "a", {"peers": ("b", "a")}, "FG0783.*cluster/a is on both sides"),
        ("partition", "a", {"peers": ("outside",)}, "FG0783.*service/outside is not on the lab network"),
        ("partition", "a", {"peers": ("nobody",)}, "FG0780"),
        ("partition", "a", {"peers": ("host",)}, "FG0990.*only a service"),
        ("delay", "a/deploy/x", {"delay_s": 1}, "FG0783.*a/deploy/x.*only services and clusters"),
    ],
)
def test_a_fault_is_refused_before_any_change(lab, how, name, options, error):
    up(lab)
    lab.machine.missing_modules = frozenset({"sch_netem"})
    before = lab.lab.state()
    with pytest.raises(ForgeError, match=error):
        inject(lab, how, name, **options)
    assert (lab.lab.state(), paths(lab)) == (before, {})


def test_without_netem_a_link_is_refused_and_a_partition_works(lab):
    lab.machine.missing_modules = frozenset({"sch_netem"})
    with pytest.raises(ForgeError, match=r"FG0825: cannot apply link/a:b: .*sch_netem"):
        up(lab, AB)
    assert lab.inventory() == set()
    up(lab)
    inject(lab, "partition", "a", peers=("b",), direction=Direction.OUT)
    assert paths(lab) == {"a>b": "100% loss"}


def test_a_service_is_partitioned_from_everything_without_naming_a_peer(lab):
    up(lab)
    inject(lab, "partition", "db")
    assert {"db>web", "web>db", "db>a", "a>db"} <= paths(lab).keys()
    assert all("db" in path and how == "100% loss" for path, how in paths(lab).items())


def expire(lab):
    state = lab.lab.state()
    lab.lab.store.write(replace(state, faults=tuple(replace(one, until=1.0) for one in state.faults)))


def test_an_overdue_fault_fails_status_until_it_is_ended(lab):
    up(lab, AB)
    inject(lab, "delay", "a", delay_s=1)
    expire(lab)
    inject(lab, "stop", "db")
    found = status(lab.lab, lab.notes.append, lab.request)
    assert not found.ok
    assert "! delay:a: delayed by `fault delay`, overdue by 1 min" in "\n".join(
        status_lines(found, 61.0, Style(), 200)
    )
    fault_timer.end_expired(lab.lab, ["delay:a", "service/db"], lab.request)
    assert (paths(lab), [one.name for one in fault.active_faults(lab.lab)]) == (DECLARED, ["service/db"])


def test_the_timer_does_not_replace_what_was_edited_meanwhile(lab):
    up(lab)
    inject(lab, "stop", "db")
    expire(lab)
    lab.write(HEAD + text(args=["edited"]))
    before = services.observe_services(lab.lab, lab.open_host).live["db"]
    fault_timer.end_expired(lab.lab, ["service/db"], lab.request)
    after = services.observe_services(lab.lab, lab.open_host).live["db"]
    assert (after.id, after.phase) == (before.id, "running")


@pytest.mark.parametrize(
    ("link", "problem"),
    [
        (AB | {"between": ["a"]}, "FG0165.*two or more"),
        (AB | {"from": ["a"], "to": ["b"]}, "FG0165.*two or more"),
        ({"between": ["a", "b"]}, "FG0165.*needs a delay"),
        (AB | {"between": ["a", "bb"]}, 'FG0121.*no cluster or service "bb"'),
        (AB | {"between": ["a", "cluster/a"]}, "FG0165.*twice"),
        (AB | {"between": ["a", "db"]}, "FG0165.*both a cluster and a service"),
        (AB | {"between": ["service/db", "outside"]}, "FG0165.*service/outside is not on the lab network"),
        (AB | {"between": ["a", "theirs"]}, "FG0165.*cluster/theirs is not on the lab network"),
        ({"between": ["a", "b"], "delay": 40}, "FG0104.*expected a duration"),
        ({"between": ["a", "b"], "loss": 0.05}, "FG0165.*not a percentage"),
        ({"between": ["a", "b"], "rate": "10MB"}, "FG0165.*not a rate"),
        (AB | {"loss": 2}, "FG0165.*not a percentage"),
        (AB | {"loss": "101%"}, "FG0165.*not a percentage"),
        (AB | {"rate": "10MB"}, "FG0165.*not a rate"),
        (AB | {"delay": "2m"}, "FG0111.*at most 60s"),
    ],
)
def test_validation(link, problem):
    theirs = {"name": "theirs", "driver": "existing", "context": "c"}
    (found,) = told(text(link, clusters=("a", "b", "db", theirs)))
    assert re.search(problem, found)
