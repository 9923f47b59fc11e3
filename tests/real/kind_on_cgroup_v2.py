"""One KIND cluster through `up`, a load, faults and `down`. test_stock_kernel_kind.py runs this in a guest."""

import json
from pathlib import Path

import httpx
import pytest

from forge.api import open_lab
from tests.forge.kit.runtime_labs import write_lab
from tests.forge.kit.server_images import program_image
from tests.kind import fixtures, image

LABELS = {"app": "web"}
CONTAINER = {
    "name": "web",
    "image": "praxis.test/web:1",
    "command": ["busybox", "httpd", "-f", "-p", "80", "-h", "/etc"],
}
POD = {"metadata": {"labels": LABELS}, "spec": {"containers": [CONTAINER]}}
OBJECTS = [
    {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": LABELS}, "template": POD},
    },
    {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "web"},
        "spec": {"selector": LABELS, "ports": [{"port": 80}]},
    },
]


def test_a_loaded_image_serves_except_under_a_fault(docker, tmp_path, monkeypatch):
    assert Path("/sys/fs/cgroup/cgroup.controllers").exists()
    for name, value in fixtures.prepare(docker).env.items():
        monkeypatch.setenv(name, value)
    program_image(docker, CONTAINER["image"], "busybox")
    (tmp_path / "web.yaml").write_text("\n---\n".join(map(json.dumps, OBJECTS)))
    write_lab(
        tmp_path,
        images=[{"name": CONTAINER["image"], "load": ["all"]}],
        clusters=[{"name": "one", "nodeImage": image.TAG, "stacks": ["web"]}],
        stacks={"web": {"steps": [{"type": "manifest", "path": "web.yaml"}]}},
    )
    with open_lab(tmp_path, runtime="docker", timeout="30m") as lab, httpx.Client(timeout=10) as client:
        lab.up()
        url = f"http://{lab.forward('one', 'web')}/passwd"

        def serves():
            return client.get(url).text.startswith("root:")

        lab.wait_until(serves, within="5m")
        for inject in (lab.fault.pause, lab.fault.kill):
            with inject("one/deployment/web"), pytest.raises(httpx.TransportError):
                serves()
            lab.wait_until(serves, within="5m")
        lab.down()
    assert not any(fixtures.left_over(docker).values())
