"""Cuts on a real engine: between services whose image has no tc, and in a container that poses as a node."""

import json
import shutil
from pathlib import Path

import pytest

from forge.host.clusters.kind import nodes
from forge.host.links.containers import ContainerLinks
from forge.plan.faults.links import Topology
from forge.plan.impairment import CUT
from forge.plan.values import Key
from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.docker_engine import new_name
from tests.kit.images import import_tree, library_files, tar

pytestmark = [pytest.mark.docker, pytest.mark.long, pytest.mark.needs("tc", "busybox")]

PLAIN, TOOLS = "praxis.test/busybox:dev", "praxis.test/tc:dev"
SLEEP = ["busybox", "sleep", "600"]


@pytest.fixture(scope="module")
def lab(docker, tmp_path_factory):
    for image, names in ((PLAIN, ("busybox",)), (TOOLS, ("busybox", "sh", "ip", "tc"))):
        files = {f"/bin/{name}": Path(shutil.which(name)) for name in names}
        import_tree(docker, image, tar(files | library_files(files.values())))
    folder, name = tmp_path_factory.mktemp("links"), new_name()
    services = [{"name": n, "image": PLAIN, "args": SLEEP, "network": "environment"} for n in "abc"]
    links = [{"from": ["a"], "to": ["b"], "loss": "100%"}]
    spec = {
        "runtime": {"provider": "docker"},
        "network": {"links": links, "linkImage": TOOLS},
        "services": services,
    }
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": name}}
    (folder / "forge.yaml").write_text(json.dumps(head | {"spec": spec}))
    forge = ForkedForge(folder, {"XDG_STATE_HOME": str(folder / "xdg"), **docker.environ()}, timeout_s=300)
    try:
        forge("up")
        yield forge, name
    finally:
        for container in docker.containers(("network", f"{name}-net")):
            docker.run("rm", "--force", container.id)
        forge("down")
    assert not (folder / ".forge").exists()


def reaches(docker, sender, receiver):
    return (
        docker.exec(sender, ("busybox", "ping", "-c1", "-W1", docker.container(receiver).address)).code == 0
    )


def test_a_link_between_services_is_repaired_after_a_restart_and_outlasts_a_fault(lab, docker):
    forge, name = lab
    a, b, c = (f"{name}-{service}" for service in "abc")
    assert (reaches(docker, a, b), reaches(docker, a, c)) == (False, True)
    docker.run("restart", "--time=0", a)
    assert f"link/a:b: {a} has no rules for it" in forge("status", check=6).stdout
    forge("up")
    forge("fault", "partition", "a", "--peer=c", "--direction=out")
    assert (reaches(docker, a, c), reaches(docker, b, c)) == (False, True)
    forge("fault", "restore", "a")
    assert (reaches(docker, a, b), reaches(docker, a, c)) == (False, True)


def test_a_delay_is_refused_exactly_if_doctor_finds_no_netem(lab):
    forge, _ = lab
    lacks_netem = "lacks sch_netem" in forge("doctor", check=None).stdout
    done = forge("fault", "delay", "a", "--by=10ms", check=7 if lacks_netem else 0)
    assert ("cannot apply fault delay:a" in done.stderr) is lacks_netem
    assert bool(forge.data("fault", "list")["faults"]) is not lacks_netem


def test_nodes_cut_each_other_and_a_service_and_notice_an_edit(lab, docker, tmp_path):
    _, name = lab
    east, west, service = Key("cluster", "east"), Key("cluster", "west"), Key("service", "c")
    names = {
        Key("network", "lab"): f"{name}-net",
        east: f"{name}-east",
        west: f"{name}-west",
        service: f"{name}-c",
    }
    for node in (names[east], names[west]):
        options = (f"--name={node}", f"--network={name}-net", f"--label={nodes.CLUSTER}={node}")
        docker.run("run", "--detach", "--cap-add=NET_ADMIN", *options, TOOLS, *SLEEP)
    links, wanted = (
        ContainerLinks(tmp_path, docker, tuple),
        Topology({(east, west): CUT, (service, west): CUT}, names),
    )

    def reached():
        return [
            reaches(docker, names[a], names[b]) for a, b in ((east, west), (service, west), (service, east))
        ]

    links.apply(wanted, ())
    assert (reached(), links.drift(wanted)) == ([False, False, True], {})
    docker.exec(names[east], ("tc", "qdisc", "del", "dev", "eth0", "parent", "70:1"))
    assert links.drift(wanted) == {frozenset((east, west)): f"the tc rules of {names[east]} were changed"}
    links.apply(wanted, (east,))
    assert (reaches(docker, names[east], names[west]), links.drift(wanted)) == (False, {})
    links.apply(Topology({}, names), ())
    assert reached() == [True, True, True]
