"""An image and the services that run it have one platform."""

import pytest

from forge.app import up
from forge.plan.values import Key
from tests.forge.kit.fake_lab import FakeLab, file
from tests.forge.kit.runtime_labs import running_lab, write_lab


@pytest.mark.parametrize(
    ("default", "entry", "platform"),
    [
        pytest.param("", "name: other", None, id="the engine's own"),
        pytest.param("linux/arm64", "name: other", "linux/arm64", id="the user's default"),
        pytest.param("linux/arm64", "name: 'app:1', platform: linux/386", "linux/386", id="declared"),
        pytest.param("", "name: 'docker.io/app:1', platform: linux/386", "linux/386", id="spelled otherwise"),
        pytest.param("linux/arm64", "name: 'app:1', load: all", None, id="loaded into nodes"),
    ],
)
def test_an_image_and_its_service_agree(tmp_path, monkeypatch, default, entry, platform):
    monkeypatch.setenv("DOCKER_DEFAULT_PLATFORM", default)
    lab = FakeLab(tmp_path)
    lab.write(file("name: web") + f"  images: [{{{entry}}}]")
    desired = up.plan(lab.lab, lab.notes.append, lab.request).plan.desired
    (image,) = (one.resource for key, one in desired.items() if key.kind == "image")
    assert image.platform == platform
    assert desired[Key("service", "web")].resource.platform == platform


@pytest.mark.slow
def test_the_embedded_runtime_ignores_a_platform(request, tmp_path):
    image = {"name": "app:1", "platform": "linux/s390x", "process": ["sleep", "600"]}
    write_lab(tmp_path, images=[image], services=[{"name": "web", "image": "app:1"}])
    with running_lab(request, "embedded", tmp_path, None) as lab:
        assert lab.exec("web", "echo", "running").stdout == "running\n"
