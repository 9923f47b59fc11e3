"""Flat networks: their ranges, their routes as resources, and what is refused."""

import json
from ipaddress import IPv4Network
from itertools import combinations

import pytest

from forge.app import stop as pause
from forge.app.faults import inject as fault
from forge.app.lab import LabOptions, find
from forge.app.up import plan
from forge.errors import UsageError
from forge.plan.faults.records import FaultMode
from forge.stack.corefile import flat_zones, with_flat_zones, with_forward_zone
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Machine
from tests.forge.kit.fake_lab import HEAD
from tests.forge.spec.reading import told


def cluster(name, network="one", **networking):
    flat = {"flatNetwork": network} if network else {}
    return {"name": name, **flat, **({"kindConfig": {"networking": networking}} if networking else {})}


def listed(*clusters):
    return f"  network: {{loadBalancer: {{type: none}}}}\n  clusters: {json.dumps(clusters)}\n"


def up(lab, *clusters):
    lab.write(HEAD + listed(*clusters))
    plan, outcome = lab.up()
    assert outcome.is_complete
    return {f"{action.change.verb} {action.change.key}" for action in plan.actions}


def ranges(lab):
    return {c.resource.name: c.resource.kind_config.get("networking") for c in lab.fleet.clusters.values()}


def peers(lab):
    return {
        c.resource.name: c.routes and [p.name for p in c.routes.peers] for c in lab.fleet.clusters.values()
    }


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    return FakeClusterLab(tmp_path / "lab", Machine())


def test_only_the_chosen_clusters_are_joined(lab):
    up(lab, cluster("a"), cluster("b", podSubnet="10.10.0.0/16"), cluster("c", None), cluster("d", "two"))
    assert peers(lab) == {"a": ["b"], "b": ["a"], "c": None, "d": []}
    assert (ranges(lab)["b"]["podSubnet"], ranges(lab)["c"]) == ("10.10.0.0/16", None)
    assert lab.up()[0].is_empty


def test_start_brings_the_routes_back(lab):
    up(lab, cluster("a"), cluster("b"))
    pause.stop(lab.lab, lab.notes.append, lab.cancel, lab.request)
    for node in lab.fleet.clusters.values():
        node.routes = None
    assert pause.start(lab.lab, lab.listener, lab.cancel, lab.request)[1].is_complete
    assert peers(lab) == {"a": ["b"], "b": ["a"]}


@pytest.mark.slow
def test_adding_and_reordering_clusters_replaces_none(lab):
    old, new = [cluster(f"c{n}") for n in range(10)], [cluster(f"b{n}") for n in range(10)]
    up(lab, *old)
    assert up(lab, *reversed(old)) == set()
    assert not [change for change in up(lab, *new, *old) if change.startswith("replace")]
    every = [IPv4Network(cidr) for own in ranges(lab).values() for cidr in own.values()]
    assert len(every) == 40
    assert not any(one.overlaps(other) for one, other in combinations(every, 2))


def test_leaving_and_rejoining_changes_only_routes(lab):
    up(lab, cluster("a"), cluster("b"))
    assert up(lab, cluster("a"), cluster("b", None)) == {"update routes/a", "remove routes/b"}
    assert peers(lab) == {"a": [], "b": None}
    assert up(lab, cluster("a"), cluster("b")) == {"update routes/a", "create routes/b"}
    assert up(lab, cluster("a"), cluster("b", **ranges(lab)["b"])) == set()


def test_a_given_range_cannot_take_that_of_a_running_cluster(lab):
    up(lab, cluster("a"))
    with pytest.raises(UsageError, match=r"FG0820.*podSubnet of cluster a.*serviceSubnet of cluster b"):
        up(lab, cluster("a"), cluster("b", serviceSubnet=ranges(lab)["a"]["podSubnet"]))
    assert list(ranges(lab)) == ["a"]


def test_restoring_a_cluster_restores_its_routes_and_starts_no_other(lab):
    up(lab, cluster("a"), cluster("b"), cluster("c"))
    fault.inject(lab.lab, ["a", "b"], FaultMode.STOP, lab.listener, lab.cancel, request=lab.request)
    lab.fleet.calls.clear()
    fault.restore(lab.lab, ["a"], lab.listener, lab.cancel, request=lab.request)
    assert lab.fleet.calls[0] == "start_cluster a"
    assert sorted(lab.fleet.calls[1:]) == ["set_routes a", "set_routes c"]


def test_the_embedded_runtime_refuses_it_before_any_change(lab):
    lab.write(HEAD.replace("docker", "auto") + listed(cluster("a")))
    with pytest.raises(UsageError, match=r"FG0821.*flatNetwork"):
        plan(find(LabOptions(lab.lab.config, runtime="embedded")), lab.notes.append, lab.request)


FORWARD = "  stacks: {s: {steps: [{type: core-dns-forward, zone: b.forge.test, upstreams: [10.0.0.2]}]}}\n"


@pytest.mark.parametrize(
    ("text", "codes"),
    [
        (listed(cluster("a") | {"driver": "embedded"}), ["FG0180"]),
        (listed(cluster("a") | {"driver": "existing", "context": "c"}), ["FG0180"]),
        (listed(cluster("a", ipFamily="dual")), ["FG0180"]),
        (listed(cluster("a", podSubnet="fd00::/56")), ["FG0180"]),
        (listed(cluster("a", serviceSubnet="10.1.0.0/30")), ["FG0180"]),
        (
            listed(cluster("a", podSubnet="10.1.0.0/16"), cluster("b", serviceSubnet="10.1.2.0/24")),
            ["FG0181"],
        ),
        (listed(cluster("a", podSubnet="10.1.0.0/16"), cluster("b", "two", podSubnet="10.1.0.0/16")), []),
        (listed(cluster("a") | {"stacks": ["s"]}, cluster("b")) + FORWARD, ["FG0182"]),
    ],
    ids=["embedded", "existing", "dual", "IPv6", "tiny", "overlap", "other network", "zone"],
)
def test_validation(text, codes):
    assert sorted(line[:6] for line in told(text)) == codes


def test_the_zones_leave_the_rest_of_the_corefile_alone():
    base, zones = ".:53 {\n    errors\n}\n", flat_zones("a.test", {"b.test": "10.0.0.10"})
    both = with_forward_zone(with_flat_zones(base, zones), "c.test", ["10.0.0.2"])
    assert with_flat_zones(both, zones) == both
    assert with_flat_zones(both, "") == with_forward_zone(base, "c.test", ["10.0.0.2"])
