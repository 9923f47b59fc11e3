"""Decide which cached node image a KIND cluster may start from.

A cached node image is the cluster's own node image, with the images that it loads already unpacked. It only
saves time: every load is still compared with the engine's image, and sent again if it differs.
"""

import hashlib
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Final

from forge.plan.clusters.kind_config import mount_targets, names_node_images
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Desired, Key
from forge.spec.images import qualify

REPOSITORY: Final = "localhost/praxis-forge-node"
STORE: Final = PurePosixPath("/var/lib/containerd")


def tag_for(base_id: str, references: Collection[str]) -> str:
    """Return the tag of the cached node image for a base image and a set of loaded images.

    The set is part of the name, so that no node has an image that forge.yaml does not load into it.
    """
    names = sorted(map(qualify, references))
    digest = hashlib.sha256("\n".join([base_id, *names]).encode())
    return f"{REPOSITORY}:{digest.hexdigest()[:24]}"


def only_with_loads(desired: Mapping[Key, Desired]) -> dict[Key, Desired]:
    """Return the desired state, with cached node images disabled where this run skips an image load.

    A cached kind node image may hold outdated application images, and only loading them again replaces those.
    After a partial run such as `cluster create`, pods would otherwise run the outdated versions.
    """
    result = dict(desired)
    for key, one in desired.items():
        cluster = one.resource
        if isinstance(cluster, ClusterResource):
            loads = [Key("load", f"{cluster.name}/{reference}") for reference in cluster.loads]
            if not all(load in desired for load in loads):
                result[key] = replace(one, resource=replace(cluster, loads=()))
    return result


def why_not_cached(cluster: ClusterResource) -> str:
    """Say why the cluster cannot start from a cached node image; empty if it can."""
    if cluster.driver is not Driver.KIND:
        return "it is not a KIND cluster"
    if not cluster.loads:
        return "it loads no image"
    if names_node_images(cluster.kind_config):
        return "its kindConfig gives a node an image of its own"
    for target in mount_targets(cluster.kind_config):
        if STORE.is_relative_to(target) or target.is_relative_to(STORE):
            return f"its kindConfig mounts {target}, where containerd keeps its images"
    return ""
