"""Boot a lab without a load balancer on the test node, and look inside its nodes."""

from contextlib import contextmanager

import yaml

from tests.forge.kit.forked_forge import ForkedForge
from tests.kind.fixtures import left_over


@contextmanager
def booted(folder, docker, kind, *images):
    config = folder / "forge.yaml"
    document = yaml.safe_load(config.read_text())
    for cluster in document["spec"]["clusters"]:
        cluster["nodeImage"] = kind.node_image
    document["spec"]["images"] = [{"name": image, "load": ["all"]} for image in images]
    config.write_text(yaml.safe_dump(document, sort_keys=False))
    forge = ForkedForge(folder, {**kind.env, "XDG_STATE_HOME": str(folder / "xdg")}, timeout_s=500)
    before = left_over(docker)
    try:
        forge("up")
        yield forge
    finally:
        forge("down")
    assert left_over(docker) == before


def on_node(docker, node, script):
    done = docker.exec(node, ("sh", "-ec", script))
    assert done.code == 0, done.text
    return done.out


def planned(forge):
    return [f"{c['verb']} {c['kind']}/{c['name']}" for c in forge.data("plan")["changes"]]
