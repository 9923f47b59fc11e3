"""Services whose images come from registries, for several platforms and behind a login, on both image stores."""

import base64
import json

import httpx
import pytest

from tests.forge.kit import server_images
from tests.forge.kit.compose import DockerLab, compose_environ, write_files
from tests.forge.kit.praxis_forge import read_until, watching
from tests.forge.kit.runtime_labs import write_lab
from tests.forge.kit.small_registry import registry
from tests.kit.docker_engine import installed_docker, new_name  # noqa: F401 - a fixture

pytestmark = pytest.mark.docker

LOGIN = "me:made-up"
PATIENT = {"interval": "200ms", "timeout": "10s", "retries": 300}


@pytest.fixture(
    params=["docker", pytest.param("installed_docker", marks=pytest.mark.long)],
    ids=["containerd store", "classic store"],
)
def lab(request, tmp_path):
    engine = request.getfixturevalue(request.param)
    folder = tmp_path / new_name()
    folder.mkdir()
    env = {"FORGE_RUNTIME": "docker", "FORGE_NAME": folder.name, "XDG_STATE_HOME": str(tmp_path / "xdg")}
    lab = DockerLab(folder, env | engine.environ() | compose_environ(tmp_path / "client"), timeout_s=300)
    yield lab
    lab("down")


@pytest.fixture
def nginx():
    image = server_images.nginx()
    with registry() as public:
        yield public.publish("nginx", image.tree(), image.settings())


@pytest.fixture
def cache():
    """A Redis service whose image needs the login."""
    image = server_images.redis()
    with registry(LOGIN) as private:
        private.refusal = 403
        reference = private.publish("redis", image.tree(), image.settings())
        check = {"type": "exec", "command": ["redis-cli", "-e", "dbsize"], **PATIENT}
        yield {"name": "cache", "image": reference, "healthCheck": check}


def log_in(lab, reference):
    auths = {reference.partition("/")[0]: {"auth": base64.b64encode(LOGIN.encode()).decode()}}
    write_files(lab.folder.parent, {"client/config.json": json.dumps({"auths": auths})})


@pytest.mark.long
def test_up_follows_the_clients_login_and_default_platform(lab, nginx, cache):
    own = lab.docker("version", "--format={{.Server.Arch}}")
    other = "arm64" if own == "amd64" else "amd64"
    lab.env = {**lab.env, "DOCKER_DEFAULT_PLATFORM": f"linux/{other}"}
    images = [{"name": nginx, "platform": f"linux/{own}"}]
    write_lab(lab.folder, images=images, services=[{"name": "web", "image": nginx}, cache])
    assert "docker login" in lab("up", check=1).stderr
    log_in(lab, cache["image"])
    lab("up")
    assert lab.shell("web", "cat /platform") == own
    assert lab.shell("cache", "cat /platform") == other
    assert lab.is_settled()

    lab.shell("cache", "echo same >/container")
    lab.env = {**lab.env, "DOCKER_DEFAULT_PLATFORM": "linux/s390x"}
    assert "DOCKER_DEFAULT_PLATFORM" in lab("up", check=1).stderr
    assert lab.shell("cache", "cat /container") == "same"


@pytest.mark.long
def test_a_save_discards_what_an_entrypoint_wrote_and_keeps_the_images_volume(lab, nginx, cache):
    log_in(lab, cache["image"])
    recipe = f"FROM {nginx}\nCOPY --chmod=755 index.html /usr/share/nginx/html/\n"
    write_files(lab.folder, {"site/Dockerfile": recipe, "site/index.html": "one"})
    site = {"name": f"{lab.folder.name}:dev", "build": {"context": "site"}}
    check = {"type": "http", "port": 80, **PATIENT}
    web = {"name": "web", "image": site["name"], "ports": ["127.0.0.1::80"], "healthCheck": check}
    write_lab(lab.folder, images=[site], services=[web, cache])
    with watching(lab, "up") as up:
        assert "error" not in read_until(up.stderr, "watching for changes")
        lab.shell("cache", "redis-cli set order kept")
        write_files(lab.folder, {"site/index.html": "two"})
        assert "wrote /etc/nginx/conf.d/default.conf" in read_until(up.stderr, "watching for changes")
        write_lab(lab.folder, images=[site], services=[web, cache | {"args": ["--maxclients", "42"]}])
        read_until(up.stderr, "watching for changes")
    endpoint = lab("service", "port", "web").stdout.strip()
    assert httpx.get(f"http://{endpoint}", trust_env=False).text == "two"
    assert lab.shell("cache", "redis-cli config get maxclients").split() == ["maxclients", "42"]
    assert lab.shell("cache", "redis-cli get order") == "kept"
