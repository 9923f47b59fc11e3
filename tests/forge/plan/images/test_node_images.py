"""Which clusters may start from a cached node image, and from which."""

import pytest

from forge.plan.images.node_images import only_with_loads, tag_for, why_not_cached
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Desired, Key


def cluster(*nodes, driver=Driver.KIND, loads=("app:dev",)):
    return ClusterResource("a", "lab-a", driver, kind_config={"nodes": list(nodes)}, loads=loads)


def mounting(path):
    return cluster({"role": "control-plane"}, {"role": "worker", "extraMounts": [{"containerPath": path}]})


@pytest.mark.parametrize(
    ("wanted", "reason"),
    [
        (cluster(), ""),
        (mounting("/var/lib/containerd-notes"), ""),
        (mounting("/data"), ""),
        (cluster(driver=Driver.EXISTING), "not a KIND cluster"),
        (cluster(loads=()), "loads no image"),
        (cluster({"role": "control-plane"}, {"image": "kindest/node:v1.30.0"}), "an image of its own"),
        (mounting("/var/lib/containerd"), "mounts /var/lib/containerd,"),
        (mounting("//var/lib/./containerd/"), "mounts /var/lib/containerd,"),
        (mounting("/var/lib/containerd/blobs"), "mounts /var/lib/containerd/blobs,"),
        (mounting("/var/lib"), "mounts /var/lib,"),
    ],
)
def test_only_a_kind_cluster_with_loads_and_its_own_store_is_cached(wanted, reason):
    found = why_not_cached(wanted)
    assert reason in found
    assert bool(found) == bool(reason)


def test_the_tag_follows_the_node_image_and_the_set_of_loads():
    tag = tag_for("sha256:1", ["app", "db:2"])
    assert tag == tag_for("sha256:1", ["docker.io/library/db:2", "app:latest"])
    assert tag not in (tag_for("sha256:2", ["app", "db:2"]), tag_for("sha256:1", ["app"]))


@pytest.mark.parametrize(
    ("selected", "is_cached"), [(["app:dev", "db:1"], True), (["db:1"], False), ([], False)]
)
def test_a_run_that_leaves_out_a_load_does_not_use_the_cache(selected, is_cached):
    key = Key("cluster", "a")
    desired = {key: Desired(key, "lab-a", "hash", cluster(loads=("app:dev", "db:1")))}
    for reference in selected:
        load = Key("load", f"a/{reference}")
        desired[load] = Desired(load, reference, "", None)
    narrowed = only_with_loads(desired)[key]
    assert (why_not_cached(narrowed.resource) == "", narrowed.fingerprint) == (is_cached, "hash")
