"""The commands of the guide to a grid without Kubernetes work on two machines with llama.cpp, without root."""

import json
import shutil
from functools import partial

import pytest

from tests.grid.kit.chart_sites import admin, ask, running_site
from tests.grid.kit.host_sites import (
    BUDGET,
    QUOTA,
    HostSite,
    active_members,
    edit_yaml,
    spent_cents,
    wait_for,
)
from tests.kind import fetch
from tests.kit.guides import blocks, shell
from tests.real.machines import booted

pytestmark = [pytest.mark.llama, pytest.mark.long, pytest.mark.needs("curl", "kubectl", "rsync", "systemctl")]

INIT, REQUEST, INVITE, JOIN, ASK, _ = blocks("docs/guides/grid/without-kubernetes.md", "sh")
CLUSTER_BLOCK = "10.1"


@pytest.fixture
def machines(tmp_path):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    try:
        server = [fetch.llama_server(), "-m", fetch.model(), "--port", "8000", "--metrics"]
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real` installs it")
    small = ["--threads", "1", "--ctx-size", "1024"]
    with booted(tmp_path / "homes", ("10.0.0.1", "10.0.0.2"), [*server, *small]) as found:
        yield found


@pytest.fixture
def cluster_addresses(machines):
    """Let an embedded cluster bind addresses that the machines can reach."""
    shell(f"ip route add local {CLUSTER_BLOCK}.0.0/16 dev lo")
    yield CLUSTER_BLOCK
    shell(f"ip route delete local {CLUSTER_BLOCK}.0.0/16 dev lo")


def invite_cluster(folder, east):
    """Write the files of the Kubernetes site south, which has an edge and no model."""
    admin(folder, "request south")
    shutil.copytree(folder / "south", east.home / "south", ignore=shutil.ignore_patterns("secrets"))
    east.run("mkdir sites/south; cp south/request.pem sites/south")
    east.run("grid-admin invite south --seed 10.0.0.1:7946 --region us-south")
    for name in ("grid.yaml", "south/invitation-1.json"):
        shutil.copy(east.home / "sites" / name, folder / name)
    admin(folder, "join south")

    def add_budget(values):
        values["gridNetwork"]["budgetPolicy"] = BUDGET
        values["edge"] |= {"status": {"enabled": True}, "filters": [QUOTA]}

    edit_yaml(folder / "south/values.yaml", add_budget)


def test_two_machines_form_a_grid_that_a_cluster_joins_and_that_outlasts_a_power_cut(
    machines, cluster_addresses, tmp_path
):
    east, west = machines
    commands = (INIT + REQUEST + INVITE + JOIN + ASK).replace("\\\n", "").splitlines()
    assert len(commands) == 9
    for machine, script in ((east, INIT), (west, REQUEST), (east, INVITE), (west, JOIN)):
        machine.run(script)
    answer = json.loads(west.run(ASK))
    assert answer["choices"][0]["message"]["content"]
    assert answer["timings"]["predicted_n"] > 0  # a field of llama.cpp's own

    east_site = HostSite(east.home / "sites/east", east.address)
    west_site = HostSite(west.home / "sites/west", west.address)
    for site in (east_site, west_site):
        site.set_budget()
    for machine, name in ((east, "east"), (west, "west")):
        machine.run(f"grid-operator --dir sites/{name} --check; praxis-edge -t -c sites/{name}/edge.yaml")
        wait_for(partial(has_quota, machine), expected=True)
    for site, model in ((west_site, "east-model"), (west_site, "west-model"), (east_site, "west-model")):
        wait_for(partial(site.ask, model), "ok")

    invite_cluster(tmp_path / "sites", east)
    with (
        running_site(tmp_path / "sites", "south", block=cluster_addresses) as south,
        south.client() as client,
    ):

        def views():
            sites = json.loads(south.node.kubectl("get gridsites -o json"))["items"]
            network = south.node.get("gridnetwork", "production").get("status", {})
            at_south = (active_members(sites), spent_cents(network))
            return [
                (east_site.members(), east_site.cents()),
                (west_site.members(), west_site.cents()),
                at_south,
            ]

        everyone = {"east", "west", "south"}
        wait_for(views, [(everyone, 3)] * 3)
        wait_for(partial(ask, client, "west-model"), "ok")
        wait_for(views, [(everyone, 4)] * 3)

        west.cut_power()
        wait_for(lambda: "west" in east_site.members(), expected=False)
        west.boot()
        wait_for(partial(west_site.ask, "east-model"), "ok")
        wait_for(views, [(everyone, 5)] * 3)


def has_quota(machine):
    return '"quota"' in machine.run("curl -sS http://127.0.0.1:9901/config")
