"""The arguments that create containers and networks."""

from dataclasses import replace

import pytest

from forge.errors import OperationFailed
from forge.host.engine.containers import stopped_policy
from forge.host.engine.create_args import HostUser, container_args, network_args, split_env
from forge.host.engine.models import NetworkInfo
from forge.plan.resources import (
    Mount,
    NetworkMode,
    NetworkResource,
    PortBinding,
    RestartPolicy,
    Secret,
    ServiceResource,
)

USER = HostUser("1000:1000", 44)
ROOT = HostUser(None, 44)
SERVICE = ServiceResource(
    name="web",
    container="lab-web",
    image="example/web:1",
    args=("--port", "80"),
    env={"TOKEN": Secret("hush")},
    mounts=(Mount("/srv/lab/site", "/site", read_only=True),),
    ports=(PortBinding("127.0.0.1", 8080, 80), PortBinding("::1", 8080, 80)),
    network=NetworkMode.ENVIRONMENT,
    network_name="lab-net",
    address="10.64.1.2",
    restart=RestartPolicy.UNLESS_STOPPED,
    inherit_host_group=True,
)


def command_line(user: HostUser = USER, **fields) -> str:
    return " ".join(container_args(replace(SERVICE, **fields), {"a": "b"}, user))


def test_all_arguments_of_a_service() -> None:
    assert command_line() == (
        "--name lab-web --pull never --restart unless-stopped --hostname web"
        " --label a=b --label dev.praxis.forge/restart=unless-stopped"
        " --log-driver json-file --log-opt max-size=20m --log-opt max-file=3 --env-file /dev/stdin"
        " --mount type=bind,source=/srv/lab/site,target=/site,readonly --user 1000:1000 --group-add 44"
        " --network lab-net --network-alias web --ip 10.64.1.2"
        " --publish 127.0.0.1:8080:80 --publish [::1]:8080:80 -- example/web:1 --port 80"
    )
    assert split_env(SERVICE) == (b"POD_IP=10.64.1.2\nTOKEN=hush\n", {})


def test_defaults_are_left_to_the_image() -> None:
    line = command_line(ROOT, args=(), inherit_host_group=False)
    assert line.endswith("example/web:1")
    assert not {"--user", "--group-add"} & set(line.split())


def test_state_files_are_read_as_their_owner() -> None:
    fields = {"mounts": (Mount("/lab/.forge/key", "/key", create=True),), "inherit_host_group": False}
    assert "--user 0:0" in command_line(ROOT, **fields)
    assert "--user 1000:1000 --userns=keep-id" in command_line(replace(USER, keep_id=True), **fields)


@pytest.mark.parametrize(
    ("uid", "group", "rootless", "expected"),
    [
        pytest.param(0, 44, None, "--group-add 44", id="root"),
        pytest.param(1000, 44, None, "--user 1000:100 --group-add 44", id="a user"),
        pytest.param(1000, 100, "docker", "--user 0:0 --group-add 0", id="rootless Docker maps it to root"),
        pytest.param(1000, 44, "docker", "--user 0:0", id="and does not map its other groups"),
        pytest.param(1000, 100, "podman", "--user 1000:100 --userns=keep-id --group-add 100", id="Podman"),
    ],
)
def test_the_caller_as_a_container_sees_it(uid, group, rootless, expected) -> None:
    assert f"readonly {expected} --network" in command_line(HostUser.of(uid, 100, group, rootless))


def test_a_service_may_override_pod_ip() -> None:
    assert split_env(replace(SERVICE, env={"POD_IP": Secret("::")})) == (b"POD_IP=::\n", {})


@pytest.mark.parametrize(
    ("network", "expected"),
    [(NetworkMode.HOST, "--network host -- "), (NetworkMode.NONE, "--network bridge --publish ")],
)
def test_other_networks_get_no_static_address(network: NetworkMode, expected: str) -> None:
    assert expected in command_line(network=network, network_name=None, address=None)


@pytest.mark.parametrize("value", ["hush", "hush\nhush", "hush\r", pytest.param("hush" * 20_000, id="long")])
def test_no_value_is_in_argv(value: str) -> None:
    assert "hush" not in command_line(env={"TOKEN": Secret(value)})


@pytest.mark.parametrize(("name", "value"), [("A", "hush\0"), ("A", "hush\udcff"), ("LD_PRELOAD", "hush\nx")])
def test_an_impossible_value_is_refused_by_name(name: str, value: str) -> None:
    with pytest.raises(OperationFailed, match=f"the value of {name} ") as failed:
        command_line(env={name: Secret(value)})
    assert "hush" not in str(failed.value)


@pytest.mark.parametrize("wanted", RestartPolicy)
def test_a_stopped_container_gets_a_distinct_policy_that_does_not_restart_it(wanted: RestartPolicy) -> None:
    assert stopped_policy(wanted) != wanted
    assert stopped_policy(wanted) in ("no", "unless-stopped")


def test_all_arguments_of_a_network() -> None:
    wanted = NetworkResource("lab-net", "10.64.0.0/22", "10.64.0.0/24")
    assert " ".join(network_args(wanted, {"a": "b"})) == (
        "--driver bridge --subnet 10.64.0.0/22 --gateway 10.64.0.1 --ip-range 10.64.0.0/24 --label a=b lab-net"
    )
    assert "--ip-range" not in network_args(replace(wanted, dynamic=None), {})


@pytest.mark.parametrize(("mtu", "expected"), [("1400", ["mtu=1400"]), ("1500", [])])
def test_a_docker_network_masquerades_and_has_the_default_bridges_mtu(mtu, expected) -> None:
    bridge = NetworkInfo("", "bridge", options={"com.docker.network.driver.mtu": mtu})
    args = network_args(NetworkResource("lab-net", "10.64.0.0/22"), {}, bridge)
    options = [word.rpartition(".")[2] for word in args if word.startswith("com.docker.")]
    assert options == ["enable_ip_masquerade=true", *expected]
