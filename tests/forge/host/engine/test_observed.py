"""Mapping container and network states to observed resources."""

from typing import Any

import pytest

from forge.host.engine.labels import RESTART_POLICY, resource_labels
from forge.host.engine.models import ContainerInfo, NetworkInfo
from forge.host.engine.observed import infer_podman_status, observe_network, observe_service
from forge.plan.values import Key, Observed, Owner, Phase
from forge.render.details import detail_text

WEB = Key("service", "web")
OWNER = Owner("lab", "0011")
STARTED = "2026-11-30T09:22:22.306082582Z"


def container(state: dict[str, Any], **fields: Any) -> ContainerInfo:
    plain = {
        "Id": "c1",
        "Name": "/lab-web",
        "RestartCount": 0,
        "Config": {"Labels": {**resource_labels(WEB, OWNER, "f1"), RESTART_POLICY: "always"}},
        "HostConfig": {"RestartPolicy": {"Name": "always"}},
        "State": {"Status": "running", "StartedAt": STARTED, "ExitCode": 0, "Pid": 0, **state},
        "NetworkSettings": {"Networks": {"lab-net": {"NetworkID": "n1", "IPAddress": "10.64.1.2"}}},
    }
    return ContainerInfo.parse(plain | fields)


def test_a_running_container_is_fully_parsed() -> None:
    seen = observe_service(
        WEB, container({"Pid": 4711}, RestartCount=2), [NetworkInfo("n1", "lab-net")], last_exit=3
    )
    assert seen == Observed(
        key=WEB,
        owner=OWNER,
        fingerprint="f1",
        phase=Phase.RUNNING,
        id="c1",
        pid=4711,
        started_at=1796030542.306082,
        restarts=2,
        exit_code=3,
        address="10.64.1.2",
    )


MARKED = {"HostConfig": {"RestartPolicy": {"Name": "no"}}}


@pytest.mark.parametrize(
    ("state", "fields", "phase", "exit_code", "detail"),
    [
        pytest.param({}, {}, Phase.RUNNING, None, "", id="running for the first time: no exit code"),
        pytest.param({"Status": "paused"}, {}, Phase.STOPPED, None, "paused", id="paused"),
        pytest.param(
            {"Status": "restarting", "ExitCode": 2, "Restarting": True},
            {},
            Phase.STARTING,
            2,
            "waiting to restart",
            id="between two attempts",
        ),
        pytest.param({"Status": "exited"}, {}, Phase.COMPLETED, 0, "", id="exited with 0"),
        pytest.param({"Status": "exited", "ExitCode": 3}, {}, Phase.FAILED, 3, "", id="exited with 3"),
        pytest.param(
            {"Status": "exited", "ExitCode": 137, "OOMKilled": True},
            {},
            Phase.FAILED,
            137,
            "killed, out of memory",
            id="out of memory",
        ),
        pytest.param(
            {"Status": "exited", "ExitCode": 143}, MARKED, Phase.STOPPED, 143, "", id="stopped by us"
        ),
        pytest.param({}, MARKED, Phase.RUNNING, None, "", id="a stop that was cut off: it runs"),
        pytest.param(
            {"Status": "created", "StartedAt": "0001-01-01T00:00:00Z"},
            {},
            Phase.BROKEN,
            None,
            "created but never started",
            id="a run was cut off",
        ),
        pytest.param({"Status": "dead"}, {}, Phase.BROKEN, 0, "container status is dead", id="dead"),
        pytest.param(
            {"Status": "removing"}, {}, Phase.BROKEN, 0, "container status is removing", id="removing"
        ),
    ],
)
def test_every_state_has_its_phase(
    state: dict[str, Any], fields: dict[str, Any], phase: Phase, exit_code: int | None, detail: str
) -> None:
    seen = observe_service(WEB, container(state, **fields), [NetworkInfo("n1", "lab-net")])
    assert (seen.phase, seen.exit_code, detail_text(seen.detail)) == (phase, exit_code, detail)


def test_an_ended_container_whose_network_is_gone_is_broken() -> None:
    seen = observe_service(WEB, container({"Status": "exited"}), [NetworkInfo("n2", "lab-net")])
    assert (seen.phase, detail_text(seen.detail)) == (Phase.BROKEN, "its network is gone")


@pytest.mark.parametrize(("created", "has_restarted"), [("2020", False), ("2030", True)])
def test_dockers_default_bridge_is_new_after_a_restart_and_not_lost(created, has_restarted):
    bridge = NetworkInfo.parse(
        {"Id": "new", "Name": "bridge", "Created": f"{created}-01-01T00:00:00.123456789Z"}
    )
    attached = {"Networks": {"bridge": {"NetworkID": "old"}}}
    ended = container({"Status": "exited", "FinishedAt": STARTED}, NetworkSettings=attached)
    seen = observe_service(WEB, ended, [bridge])
    assert (seen.phase, seen.has_engine_restarted) == (Phase.COMPLETED, has_restarted)


def test_a_stopped_container_keeps_its_fixed_address() -> None:
    attached = {"NetworkID": "n1", "IPAddress": "", "IPAMConfig": {"IPv4Address": "10.64.1.9"}}
    found = container({"Status": "exited"}, NetworkSettings={"Networks": {"lab-net": attached}})
    assert observe_service(WEB, found).address == "10.64.1.9"


def test_a_container_without_labels_has_no_owner() -> None:
    seen = observe_service(WEB, container({"Status": "exited"}, Config={"Labels": None}))
    assert (seen.owner, seen.fingerprint, seen.phase) == (None, None, Phase.COMPLETED)


def test_a_network_is_present() -> None:
    found = {"Id": "n1", "Name": "lab-net", "Labels": resource_labels(Key("network", "lab"), OWNER, "f2")}
    key = Key("network", "lab")
    assert observe_network(key, NetworkInfo.parse(found)) == Observed(
        key, OWNER, "f2", Phase.PRESENT, id="n1"
    )
    assert observe_network(key, NetworkInfo.parse(found | {"Labels": None})).owner is None


@pytest.mark.parametrize(
    ("state", "seconds_later", "phase"),
    [
        pytest.param({"Status": "stopped"}, 1, Phase.STARTING, id="about to restart"),
        pytest.param({"Status": "initialized"}, 1, Phase.STARTING, id="restarting"),
        pytest.param({"Status": "exited", "StoppedByUser": True}, 1, Phase.STOPPED, id="stopped"),
        pytest.param({"Status": "created", "ExitCode": 1}, 600, Phase.FAILED, id="down since a reboot"),
        pytest.param({"Status": "stopping"}, 1, Phase.RUNNING, id="in its grace period"),
    ],
)
def test_podman_states(state: dict[str, Any], seconds_later: int, phase: Phase) -> None:
    found = container({"FinishedAt": STARTED, **state})
    assert observe_service(WEB, infer_podman_status(found, found.finished_at + seconds_later)).phase is phase
