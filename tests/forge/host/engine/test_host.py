"""Labels, foreign objects, networks, users and secrets on a real Docker."""

import contextlib
import os
import socket
import stat
import subprocess
import sys
import threading
import urllib.request
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import httpx
import pytest

from forge.errors import Interrupted, NotOurs, OperationFailed
from forge.host.engine import containers
from forge.host.engine.create_args import HostUser
from forge.host.engine.host import ContainerHost
from forge.host.engine.labels import RESTART_POLICY, resource_labels
from forge.plan.resources import (
    HealthCheck,
    ImageResource,
    Mount,
    NetworkResource,
    PortBinding,
    ProbeType,
    PullPolicy,
    RestartPolicy,
    Secret,
    ServiceResource,
)
from forge.plan.values import Key, Owner, Phase
from forge.render.details import detail_text
from tests.forge.host.docker_lab import BASE_NEXT, IMAGE, attached, host, image, make_service, network, owner
from tests.forge.kit.host_contract import (
    FINGERPRINT,
    NETWORK,
    WEB,
    Lab,
    MakeService,
    Programs,
    following,
    free_port,
    lab,
    other_owner,
    program,
)
from tests.kit.docker_api import DockerApi
from tests.kit.docker_engine import installed_docker
from tests.kit.eventually import eventually
from tests.kit.images import import_tree, python_tree

__all__ = [
    "free_port",
    "host",
    "image",
    "installed_docker",
    "lab",
    "make_service",
    "network",
    "other_owner",
    "owner",
    "program",
]

pytestmark = pytest.mark.docker

USER_IMAGE = "praxis.test/user:dev"


@pytest.fixture
def lab_network(lab: Lab, network: NetworkResource) -> NetworkResource:
    """Create the lab network."""
    lab.host.create_network(NETWORK, network, lab.owner, FINGERPRINT)
    return network


@contextlib.contextmanager
def by_hand(docker: DockerApi, name: str, **body: Any) -> Iterator[str]:
    """Create a container outside Forge and return its ID."""
    plain = {"Image": IMAGE, "Cmd": ["sleep", "600"]}
    made = str(docker.post("/containers/create", {"name": name}, plain | body)["Id"])
    try:
        yield made
    finally:
        docker.delete(f"/containers/{made}", {"force": True})


@pytest.mark.long
def test_everything_is_labelled(
    lab: Lab, docker: DockerApi, lab_network: NetworkResource, make_service: MakeService, program: Programs
) -> None:
    web = make_service("web", program.stay())
    lab.create(web)
    found = docker.get(f"/containers/{web.container}/json")["Config"]["Labels"]
    assert found == {**resource_labels(WEB, lab.owner, FINGERPRINT), RESTART_POLICY: "no"}
    found = docker.get(f"/networks/{lab_network.name}")["Labels"]
    assert found == resource_labels(NETWORK, lab.owner, FINGERPRINT)


@pytest.mark.long
def test_a_service_has_its_fixed_address_and_knows_it(
    lab: Lab, lab_network: NetworkResource, make_service: MakeService, program: Programs
) -> None:
    web = make_service("web", program.serve(8080), **attached(lab_network, 7))
    seen = lab.create(web)
    assert seen.address == web.address
    check = HealthCheck(ProbeType.HTTP, 8080, timeout_s=5)
    eventually(lambda: lab.host.probe(lab.look(web), web, check).ok)
    with urllib.request.urlopen(f"http://{web.address}:8080/", timeout=30) as answer:
        assert answer.read() == b"hello"
    lab.host.stop_service(seen)
    assert lab.look(web).address == web.address


def test_a_network_limits_engine_allocation_to_part_of_its_subnet(
    docker: DockerApi, lab_network: NetworkResource
) -> None:
    (config,) = docker.get(f"/networks/{lab_network.name}")["IPAM"]["Config"]
    gateway = lab_network.subnet.replace(".0/23", ".1")
    assert config == {"Subnet": lab_network.subnet, "IPRange": lab_network.dynamic, "Gateway": gateway}


@pytest.mark.long
def test_duplicate_networks_are_removed_together(installed_docker, owner, network, tmp_path) -> None:
    host = ContainerHost(tmp_path / "state", installed_docker)
    body = {"Name": network.name, "CheckDuplicate": False, "Labels": resource_labels(NETWORK, owner, "f")}
    installed_docker.post("/networks/create", body=body)
    try:
        installed_docker.post("/networks/create", body=body)
    except httpx.HTTPStatusError:
        pytest.skip("this machine's engine (API 1.44 or newer) lets no two networks have one name")
    host.remove_network(host.observe(owner, {})[NETWORK])
    assert host.observe(owner, {NETWORK: network.name}) == {}


def test_an_unowned_network_is_refused_and_untouched(
    lab: Lab, docker: DockerApi, network: NetworkResource
) -> None:
    made = docker.post("/networks/create", body={"Name": network.name})["Id"]
    try:
        seen = lab.host.observe(lab.owner, {NETWORK: network.name})[NETWORK]
        assert (seen.id, seen.owner) == (made, None)
        with pytest.raises(NotOurs, match="belongs to no environment"):
            lab.host.create_network(NETWORK, network, lab.owner, FINGERPRINT)
        assert docker.get(f"/networks/{network.name}")["Id"] == made
    finally:
        docker.delete(f"/networks/{made}")


def test_a_subnet_that_shadows_a_route_is_refused(lab: Lab, network: NetworkResource) -> None:
    link = f"d{lab.owner.environment[:10]}"
    subprocess.run(["ip", "link", "add", link, "type", "bridge"], check=True)
    try:
        address = network.subnet.replace(".0/23", ".1/24")
        subprocess.run(["ip", "address", "add", address, "dev", link], check=True)
        subprocess.run(["ip", "link", "set", link, "up"], check=True)
        with pytest.raises(OperationFailed, match=f"a route of this host, {link}"):
            lab.host.create_network(NETWORK, network, lab.owner, FINGERPRINT)
    finally:
        subprocess.run(["ip", "link", "delete", link], check=True)
    assert lab.host.observe(lab.owner, {NETWORK: network.name}) == {}


@pytest.mark.long
def test_concurrent_creators_never_share_a_network(
    lab: Lab, network: NetworkResource, other_owner: Owner
) -> None:
    """Engines allow duplicate network names, so a creator that finds a duplicate removes its own."""
    both = {lab.owner: network, other_owner: replace(network, subnet=f"{BASE_NEXT}.0/25", dynamic=None)}
    for _ in range(5):
        made: list[Owner] = []
        threads = [threading.Thread(target=make_network, args=(lab, *item, made)) for item in both.items()]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(60)
        assert len(made) <= 1
        for who in both:
            assert bool(lab.host.observe(who, {})) is (who in made)
            lab.clean(who)


def make_network(lab: Lab, whose: Owner, wanted: NetworkResource, made: list[Owner]) -> None:
    """Create the network and append *whose* to *made*, except on an ownership or transient error."""
    try:
        lab.host.create_network(NETWORK, wanted, whose, FINGERPRINT)
    except NotOurs:
        return
    except OperationFailed as failed:
        if failed.is_transient:
            return
        raise
    made.append(whose)


def test_a_network_with_a_foreign_endpoint_is_kept_and_the_endpoint_named(
    lab: Lab, docker: DockerApi, lab_network: NetworkResource, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("forge.host.engine.networks._REMOVE_S", 0.3)
    seen = lab.host.observe(lab.owner, {})[NETWORK]
    config = {"NetworkMode": lab_network.name}
    with by_hand(docker, f"{lab.owner.environment}-guest", HostConfig=config) as guest:
        docker.post(f"/containers/{guest}/start")
        with pytest.raises(OperationFailed, match="guest") as failed:
            lab.host.remove_network(seen)
        assert (failed.value.code, failed.value.is_transient) == ("FG0306", False)
        assert docker.get(f"/containers/{guest}/json")["State"]["Running"]
        assert lab_network.name in docker.get(f"/containers/{guest}/json")["NetworkSettings"]["Networks"]
    lab.host.remove_network(seen)


def test_a_container_made_by_hand_under_our_name_is_refused_and_not_touched(
    lab: Lab, docker: DockerApi, make_service: MakeService, program: Programs
) -> None:
    web = make_service("web", program.stay())
    with by_hand(docker, web.container) as made:
        docker.post(f"/containers/{made}/start")
        assert lab.host.observe(lab.owner, {WEB: web.container})[WEB].owner is None
        with pytest.raises(NotOurs, match="belongs to no environment"):
            lab.create(web)
        assert docker.get(f"/containers/{made}/json")["State"]["Running"]


def test_an_id_prefix_does_not_match_as_a_name(
    lab: Lab, docker: DockerApi, make_service: MakeService, program: Programs
) -> None:
    with by_hand(docker, f"{lab.owner.environment}-other") as made:
        assert lab.host.inspect_service(WEB, made[:12]) is None
        web = make_service("web", program.stay(), container=made[:12])
        assert lab.create(web).id != made
        assert docker.get(f"/containers/{made}/json")["State"]["Status"] == "created"


def test_another_checkout_of_the_same_lab_is_a_different_owner(
    lab: Lab, make_service: MakeService, program: Programs
) -> None:
    twin = Owner(lab.owner.environment, "another-id")
    web = make_service("web", program.stay(), container=f"{lab.owner.environment}-old-web")
    seen = lab.create(web, owner=twin)
    try:
        assert lab.host.observe(lab.owner, {}) == {WEB: replace(seen, owner=twin)}
    finally:
        lab.clean(twin)


def test_a_leftover_that_never_started_is_detected_and_recreated(
    lab: Lab, docker: DockerApi, make_service: MakeService, program: Programs
) -> None:
    web = make_service("web", program.stay())
    body = {"Image": IMAGE, "Cmd": ["cat"], "Labels": resource_labels(WEB, lab.owner, FINGERPRINT)}
    made = docker.post("/containers/create", {"name": web.container}, body)["Id"]
    seen = lab.host.observe(lab.owner, {})[WEB]
    assert (seen.id, seen.phase) == (made, Phase.BROKEN)
    assert lab.create(web).phase is Phase.RUNNING
    assert docker.find(f"/containers/{made}/json") is None


def test_a_container_killed_from_outside_is_seen_as_failed_and_can_be_started(
    lab: Lab, docker: DockerApi, make_service: MakeService, program: Programs
) -> None:
    web = make_service("web", program.stay())
    first = lab.create(web)
    docker.post(f"/containers/{first.id}/kill")
    assert lab.reaches(web, Phase.FAILED).exit_code == 137
    lab.host.start_service(lab.look(web), web)
    assert lab.look(web).phase is Phase.RUNNING


@pytest.mark.long
def test_a_container_removed_from_outside_is_gone(
    lab: Lab, docker: DockerApi, make_service: MakeService, program: Programs
) -> None:
    web = make_service("web", program.stay())
    seen = lab.create(web)
    docker.delete(f"/containers/{seen.id}", {"force": True})
    lab.host.stop_service(seen)
    lab.host.remove_service(seen)
    assert lab.host.inspect_service(WEB, web.container) is None
    assert list(lab.host.logs(seen)) == []
    with pytest.raises(OperationFailed, match="container is gone"):
        lab.host.exec(seen, program.true(), tty=False)


@pytest.mark.long
def test_a_services_command_runs_in_its_container(lab, make_service, program):
    seen = lab.create(make_service("web", program.stay()))
    found = lab.host.service_command(seen, ("python3", "-c", "print(open('/etc/hostname').read())"))
    output = subprocess.check_output(found.argv, env=found.env, cwd=found.cwd, text=True)
    assert output.strip() == "web"


@pytest.mark.long
def test_a_paused_service_counts_as_stopped_and_resumes(
    lab: Lab, docker: DockerApi, make_service: MakeService, program: Programs
) -> None:
    web = make_service("web", program.stay())
    first = lab.create(web)
    docker.post(f"/containers/{first.id}/pause")
    assert (lab.look(web).phase, detail_text(lab.look(web).detail)) == (Phase.STOPPED, "paused")
    lab.host.start_service(lab.look(web), web)
    assert (lab.look(web).phase, lab.look(web).pid) == (Phase.RUNNING, first.pid)
    docker.post(f"/containers/{first.id}/pause")
    lab.host.remove_service(lab.look(web), 1)
    assert lab.host.observe(lab.owner, {}) == {}


@pytest.mark.long
def test_starting_a_stopped_service_restores_its_restart_policy(
    lab: Lab, docker: DockerApi, make_service: MakeService, program: Programs
) -> None:
    web = make_service("web", program.stay())
    seen = lab.create(web)
    lab.says(seen, "ready")
    lab.host.stop_service(seen)
    lab.host.start_service(lab.look(web), web)
    lab.says(seen, "ready", times=2)
    found = docker.get(f"/containers/{seen.id}/json")
    assert found["HostConfig"]["RestartPolicy"]["Name"] == "no"
    docker.post(f"/containers/{seen.id}/kill", {"signal": "SIGTERM"})
    assert lab.reaches(web, Phase.COMPLETED).exit_code == 0


def test_a_cancelled_start_leaves_nothing(lab: Lab, make_service: MakeService, program: Programs) -> None:
    cancel = threading.Event()
    cancel.set()
    with pytest.raises(Interrupted):
        lab.host.create_service(WEB, make_service("web", program.stay()), lab.owner, "f", cancel)
    assert lab.host.observe(lab.owner, {}) == {}


@pytest.mark.long
def test_a_port_is_published_on_ipv6(
    lab: Lab, make_service: MakeService, program: Programs, free_port: int
) -> None:
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
    except OSError:
        pytest.skip("this machine has no IPv6 loopback")
    web = make_service("web", program.serve(8080), ports=(PortBinding("::1", free_port, 8080),))
    lab.create(web)
    check = HealthCheck(ProbeType.HTTP, 8080, timeout_s=5)
    eventually(lambda: lab.host.probe(lab.look(web), web, check).ok)
    with urllib.request.urlopen(f"http://[::1]:{free_port}/", timeout=30) as answer:
        assert answer.read() == b"hello"


def test_a_missing_mount_is_refused_before_anything_is_made(
    lab: Lab, make_service: MakeService, program: Programs, tmp_path: Path
) -> None:
    mounts = (Mount(str(tmp_path / "nowhere"), "/data"),)
    with pytest.raises(OperationFailed, match=r"nowhere does not exist"):
        lab.create(make_service("web", program.stay(), mounts=mounts))
    assert not (tmp_path / "nowhere").exists()


WRITE = ("sh", "-c", "echo hello > /data/word && cat /data/word; sleep 600")


@pytest.mark.long
@pytest.mark.parametrize(("inherits", "user"), [(True, 1234), (False, 0)])
def test_state_files_are_written_with_the_host_group_or_as_the_calling_user(
    inherits: bool, user: int, lab: Lab, docker: DockerApi, make_service: MakeService, tmp_path: Path
) -> None:
    """The image sets USER 1234, and the tests run as root."""
    if docker.find(f"/images/{USER_IMAGE}/json") is None:
        import_tree(docker, USER_IMAGE, python_tree(), "USER 1234:1234")
    state = tmp_path / "state"
    state.mkdir()
    os.chown(state, -1, 4242)
    source = state / "runtime" / "data"
    mounts = (Mount(str(source), "/data", create=True),)
    web = make_service("web", WRITE, mounts=mounts, image=USER_IMAGE, inherit_host_group=inherits)
    seen = lab.create(web)
    eventually(lambda: lab.texts(seen), lambda texts: texts == ["hello"])
    assert (source / "word").stat().st_uid == user
    for folder in (source, source.parent):
        assert (stat.S_IMODE(folder.stat().st_mode), folder.stat().st_gid) == (0o770, 4242)
    lab.host.remove_service(seen, 0.2)


def test_a_non_root_caller_passes_its_own_user(
    lab: Lab, docker: DockerApi, make_service: MakeService, tmp_path: Path
) -> None:
    who = "import os; print(os.getuid(), os.getgid(), os.getgroups(), flush=True)"
    web = make_service("web", ("python3", "-c", who), inherit_host_group=True)
    caller = HostUser("1234:1235", 4242)
    containers.create(docker, WEB, web, lab.owner, "f", caller, threading.Event())
    eventually(lambda: lab.texts(lab.look(web)), lambda texts: texts == ["1234 1235 [1235, 4242]"])


@pytest.mark.long
@pytest.mark.parametrize(
    ("mount", "mode", "user"),
    [
        pytest.param(None, 0o644, "", id="no mount"),
        pytest.param({"read_only": True}, 0o644, "", id="files that everyone can read"),
        pytest.param({"read_only": True}, 0o600, "1234:1235", id="a private file"),
        pytest.param({"read_only": False}, 0o644, "1234:1235", id="a writable folder"),
        pytest.param({"read_only": True, "create": True}, 0o644, "1234:1235", id="the lab's state"),
    ],
)
def test_the_images_user_is_kept_unless_the_files_need_the_callers(
    lab, docker, make_service, tmp_path, mount, mode, user
):
    (source := tmp_path / "files").mkdir()
    (source / "file").touch()
    (source / "file").chmod(mode)
    source.chmod(0o755)
    mounts = () if mount is None else (Mount(str(source), "/files", **mount),)
    web = make_service("web", ("python3", "-c", ""), mounts=mounts)
    made = containers.create(docker, WEB, web, lab.owner, "f", HostUser("1234:1235", 4242), threading.Event())
    assert docker.get(f"/containers/{made}/json")["Config"]["User"] == user


def test_an_images_volume_outlives_its_container_until_it_is_removed(
    lab: Lab, docker: DockerApi, make_service: MakeService, program: Programs
) -> None:
    tag = "praxis.test/volume:dev"
    if docker.find(f"/images/{tag}/json") is None:
        import_tree(docker, tag, python_tree(), "VOLUME /data")
    seen = lab.create(make_service("web", program.stay(), image=tag))
    (mount,) = docker.get(f"/containers/{seen.id}/json")["Mounts"]
    lab.says(seen, "ready")
    lab.host.remove_service(seen)
    volume = lab.host.observe(lab.owner, {})[Key("volume", "web/data")]
    assert volume.id == mount["Name"]
    lab.host.remove_volume(volume)
    lab.host.remove_volume(volume)
    assert docker.find(f"/volumes/{mount['Name']}") is None


CANARY = "canary-b1c2d3e4f5a6"


@contextlib.contextmanager
def watching_argv() -> Iterator[set[bytes]]:
    """Collect the command lines of all host processes while the block runs."""
    seen: set[bytes] = set()
    done = threading.Event()

    def look() -> None:
        while not done.is_set():
            for entry in Path("/proc").glob("[0-9]*"):
                with contextlib.suppress(OSError):
                    seen.add((entry / "cmdline").read_bytes())

    thread = threading.Thread(target=look)
    thread.start()
    yield seen
    done.set()
    thread.join(30)


def test_a_secret_is_in_no_argv_no_label_no_file_and_no_error(
    lab: Lab, docker: DockerApi, make_service: MakeService, program: Programs, tmp_path: Path
) -> None:
    web = make_service("web", program.say("one"), env={"TOKEN": Secret(CANARY)})
    with watching_argv() as lines:
        seen = lab.create(web)
        lab.says(seen, "ready")
        lab.host.stop_service(seen)
        lab.host.start_service(lab.look(web), web)
    assert any(b"dockerd" in line for line in lines)
    assert not any(CANARY.encode() in line for line in lines)
    found = docker.get(f"/containers/{seen.id}/json")
    assert f"TOKEN={CANARY}" in found["Config"].pop("Env")
    assert CANARY not in str(found)
    assert CANARY not in str(lab.look(web))
    assert not [p for p in tmp_path.rglob("*") if p.is_file() and CANARY in p.read_text(errors="replace")]
    with pytest.raises(OperationFailed) as failed:
        lab.create(replace(web, args=(f"/no/{CANARY}",)))
    assert CANARY not in f"{failed.value} {failed.value.why} {failed.value.detail}"


def test_an_image_that_is_never_pulled_says_how_to_get_it(lab: Lab) -> None:
    wanted = ImageResource("praxis.test/no-such:1", PullPolicy.NEVER)
    with pytest.raises(OperationFailed) as failed:
        lab.host.ensure_image(Key("image", "x"), wanted, print, threading.Event())
    assert failed.value.code == "FG0307"
    assert "docker load" in failed.value.hint
    assert "spec.images[].build" in failed.value.hint


@pytest.mark.long
def test_a_survey_names_networks_by_their_environment(lab: Lab, lab_network: NetworkResource) -> None:
    whose = lab.host.survey(()).subnets[lab_network.subnet]
    assert whose == f"network '{lab_network.name}' of environment '{lab.owner.environment}'"


COUNT = """
import itertools, os, signal, sys
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
for n in range(200):
    print(os.getpid(), n, flush=True, file=sys.stderr if n % 2 else sys.stdout)
os._exit(1)
"""


@pytest.mark.long
def test_following_a_service_that_keeps_failing_loses_and_repeats_nothing(
    lab: Lab, make_service: MakeService
) -> None:
    web = make_service("web", ("python3", "-c", COUNT), restart=RestartPolicy.ON_FAILURE)
    seen = lab.create(web)
    with following(lab.host, seen) as lines:
        eventually(lambda: len(lines), lambda count: count >= 800)
        lab.host.stop_service(seen)
        whole = list(lab.host.logs(seen))
        eventually(lambda: len(lines), lambda count: count >= len(whole))
    assert sorted((line.at, line.text) for line in lines) == sorted((line.at, line.text) for line in whole)
    runs = [[line.text for line in whole if line.run == run] for run in dict.fromkeys(x.run for x in whole)]
    assert {len(texts) for texts in runs[:4]} == {200}


TERMINAL = """
import sys
from pathlib import Path
from forge.host.engine.host import ContainerHost
from forge.plan.values import Key
from forge.host.engine import Engine
host = ContainerHost(Path(sys.argv[1]), Engine("docker", sys.argv[2]))
seen = host.inspect_service(Key("service", "web"), sys.argv[3])
command = ("python3", "-c", "import sys; print('tty', sys.stdout.isatty()); sys.exit(int(input()))")
sys.exit(host.exec(seen, command, tty=sys.argv[4] == "tty"))
"""


def exec_script(
    host: ContainerHost, docker: DockerApi, web: ServiceResource, tmp_path: Path, tty: str
) -> list[str]:
    return [sys.executable, "-c", TERMINAL, str(tmp_path), docker.socket_path, web.container, tty]


@pytest.mark.long
def test_exec_gives_the_command_its_input_and_passes_its_exit_code_on(
    lab: Lab,
    docker: DockerApi,
    host: ContainerHost,
    make_service: MakeService,
    program: Programs,
    tmp_path: Path,
) -> None:
    web = make_service("web", program.stay())
    lab.create(web)
    argv = exec_script(host, docker, web, tmp_path, "plain")
    done = subprocess.run(argv, input="7\n", capture_output=True, text=True, check=False)
    assert (done.stdout, done.returncode) == ("tty False\n", 7)


@pytest.mark.long
def test_exec_opens_a_terminal(
    lab: Lab,
    docker: DockerApi,
    host: ContainerHost,
    make_service: MakeService,
    program: Programs,
    tmp_path: Path,
) -> None:
    web = make_service("web", program.stay())
    lab.create(web)
    ours, theirs = os.openpty()
    argv = exec_script(host, docker, web, tmp_path, "tty")
    with subprocess.Popen(argv, stdin=theirs, stdout=theirs, stderr=theirs) as process:
        os.close(theirs)
        os.write(ours, b"5\n")
        text = b""
        with contextlib.suppress(OSError):
            while piece := os.read(ours, 4096):
                text += piece
        assert process.wait(60) == 5
    os.close(ours)
    assert b"tty True" in text
