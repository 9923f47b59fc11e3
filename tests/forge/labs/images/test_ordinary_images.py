"""A non-root user runs and builds ordinary images, through the real command."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import httpx
import pytest

from forge.host.engine import Engine
from tests.forge.kit.forked_forge import UserForge
from tests.forge.kit.server_images import nginx_image, postgres_image, redis_image
from tests.kind import fetch
from tests.kit.docker_engine import USER, new_name
from tests.kit.eventually import eventually
from tests.kit.images import import_tree, library_files, tar
from tests.kit.ports import free_port

pytestmark = pytest.mark.docker

SHELL = "praxis.test/shell:dev"
STAY = 'trap "exit 0" TERM; sleep 600 & wait'
NGINX = "pid /var/lib/nginx/pid; events {} http { access_log off; server { listen 80; return 200 %s; } }"


class Lab(UserForge):
    def write(self, **spec):
        document = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
        document |= {"metadata": {"name": self.folder.name}, "spec": {"runtime": {}, **spec}}
        self.put("forge.yaml", json.dumps(document))

    def put(self, name, text):
        (path := self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o644)
        path.parent.chmod(0o755)


@pytest.fixture
def lab(docker, tmp_path):
    env = {"FORGE_RUNTIME": "docker", "XDG_STATE_HOME": str(tmp_path / "xdg"), **docker.environ()}
    lab = Lab(tmp_path / new_name(), env)
    yield lab
    lab("down")
    assert not (lab.folder / ".forge").exists()


def shell_image(engine):
    files = {f"/bin/{name}": Path("/bin", name) for name in ("sh", "cat", "sleep")}
    import_tree(engine, SHELL, tar(files | library_files(files.values())))


@pytest.mark.long
def test_postgresql_and_nginx_survive_edits_and_keep_their_rows(lab, docker):
    postgres_image(docker, "postgres:test")
    nginx_image(docker, "nginx:test")
    port, wait = free_port(), {"interval": "200ms", "timeout": "10s", "retries": 300}
    ready = {"type": "exec", "command": ["pg_isready", "-h", "127.0.0.1", "-U", "postgres"], **wait}
    db = {"name": "db", "image": "postgres:test", "network": "environment", "healthCheck": ready}
    db["env"] = {"POSTGRES_PASSWORD": "made-up"}
    db["volumes"] = ["./schema:/docker-entrypoint-initdb.d:ro"]
    web = {
        "name": "web",
        "image": "docker.io/nginx:test",
        "ports": [{"bindAddress": "127.0.0.1", "host": port, "container": 80}],
        "volumes": [{"source": "conf", "target": "/etc/nginx", "readOnly": True, "restartOnChange": True}],
        "healthCheck": {"type": "http", "port": 80, **wait},
    }

    def sql(statement):
        return lab("service", "exec", "db", "--", "psql", "-U", "postgres", "-Atc", statement).stdout.strip()

    lab.put("conf/nginx.conf", NGINX % "one")
    lab.put("schema/orders.sql", "create table orders (item text);")
    lab.write(services=[db, web])
    lab("up")
    assert (lab.folder / ".forge/state.json").stat().st_uid == USER
    assert httpx.get(f"http://127.0.0.1:{port}", trust_env=False).text == "one"
    sql("insert into orders values ('kept')")

    lab.put("conf/nginx.conf", NGINX % "two")
    lab.write(services=[db | {"args": ["-c", "max_connections=42"], "env": {"PGAPPNAME": "shop"}}, web])
    lab("up")
    assert httpx.get(f"http://127.0.0.1:{port}", trust_env=False).text == "two"
    assert sql("select item, current_setting('max_connections') from orders") == "kept|42"
    lab("plan", "--detailed-exitcode")


@pytest.mark.long
def test_a_template_comes_up_under_a_strict_umask(lab, docker):
    redis_image(docker, "redis:7.2")
    lab.folder.mkdir()
    init = [sys.executable, "-m", "forge", "config", "init", "--template=redis-sentinel"]
    subprocess.run(init, cwd=lab.folder, env=lab.environ, umask=0o027, check=True)
    lab("up")
    assert (lab.folder / "forge.yaml").stat().st_mode & 0o777 == 0o640


@pytest.mark.long
def test_only_a_build_with_new_content_replaces_a_service(lab, docker, tmp_path):
    shell_image(docker)
    (plugins := tmp_path / "client/cli-plugins").mkdir(parents=True)
    (plugins / "docker-buildx").symlink_to(fetch.docker() / "docker-buildx")
    lab.env = {**lab.env, "DOCKER_CONFIG": str(plugins.parent)}
    stages = f"FROM {SHELL} AS one\nCOPY word /\nFROM one\nCOPY other /word\n"
    for name, text in {"Dockerfile": stages, "word": "first", "other": "second"}.items():
        lab.put(f"app/{name}", text)
    name = lab.folder.name
    services = [{"name": "app", "image": f"docker.io/{name}:latest", "args": ["sh", "-c", STAY]}]

    def up(**image):
        lab.write(images=[{"name": name, **image}], services=services)
        lab("up")
        return docker.container(f"{name}-app").id, docker.exec(f"{name}-app", ("cat", "/word")).out

    first = up(build={"context": "app", "target": "one"})
    assert first[1] == "first"
    lab("status")
    lab.put("app/notes", "no step reads this")
    assert "its build inputs changed" in lab("status", check=6).stdout
    assert up(build={"context": "app", "target": "one"}) == first
    assert up(build={"context": "app"})[1] == "second"

    def build_by_hand():
        argv = docker.argv("build", "--quiet", f"--tag={name}", "app")
        env = lab.environ | {"BUILDX_CONFIG": str(tmp_path / "buildx")}
        subprocess.run(argv, cwd=lab.folder, env=env, check=True)
        return up()

    by_hand = build_by_hand()
    assert build_by_hand() == by_hand
    lab.put("app/other", "third")
    assert build_by_hand()[1] == "third"


@pytest.fixture
def rootless(docker):
    """The installed dockerd under RootlessKit, as USER and with no network. Only it sees the subordinate ids."""
    script = (
        f"echo $(id -un {USER}):200000:65536 >ids && "
        "mount --bind ids /etc/subuid && mount --bind ids /etc/subgid && "
        f"exec setpriv --reuid {USER} --regid {USER} --clear-groups "
        "rootlesskit --copy-up=/etc --copy-up=/run unshare --net "
        'sh -c "rm -rf /run/docker /run/containerd && exec dockerd --iptables=false"'
    )
    with tempfile.TemporaryDirectory(prefix="praxis-rootless-") as home:
        os.chown(home, USER, USER)
        env = {"HOME": home, "XDG_RUNTIME_DIR": home, "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
        with subprocess.Popen(["unshare", "--mount", "sh", "-c", script], cwd=home, env=env) as daemon:
            try:
                engine = Engine("docker", f"{home}/docker.sock")
                eventually(lambda: daemon.poll() is not None or engine.is_reachable())
                assert daemon.poll() is None
                yield engine, Path(home)
            finally:
                daemon.terminate()


@pytest.mark.long
def test_a_service_reads_the_labs_secret_on_rootless_docker(rootless):
    engine, home = rootless
    shell_image(engine)
    lab = Lab(
        home / "labs/shop", {"FORGE_RUNTIME": "docker", "XDG_STATE_HOME": f"{home}/xdg", **engine.environ()}
    )
    mount = {"source": ".forge/secrets/token", "target": "/token", "readOnly": True}
    service = {"name": "app", "image": SHELL, "args": ["sh", "-c", STAY], "volumes": [mount]}
    lab.write(secrets=[{"name": "token", "encoding": "hex"}], services=[service])
    lab("up")
    try:
        secret = (lab.folder / ".forge/secrets/token/value").read_text()
        assert lab("service", "exec", "app", "--", "cat", "/token/value").stdout == secret
    finally:
        lab("down")
