"""A restart of Docker replaces no container, and repeats no job."""

import secrets

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.runtime_labs import write_lab
from tests.kit import docker_engine
from tests.kit.images import python_image

pytestmark = [pytest.mark.docker, pytest.mark.long]

IMAGE = "praxis.test/restart:1"
COUNT = "open('/runs', 'a').write('x'); print(open('/runs').read(), flush=True)"
SERVE = f"import signal, sys; signal.signal(15, lambda *_: sys.exit(0)); {COUNT}; signal.pause()"


def service(name, program, **more):
    return {"name": name, "image": IMAGE, "args": ["python3", "-c", program], **more}


@pytest.mark.parametrize(("before", "after"), [(None, "up"), (None, "start"), ("stop", "start")])
def test_the_same_containers_start_with_their_files(docker, tmp_path, before, after):
    home = docker_engine.start(current=True)
    try:
        python_image(home.engine, IMAGE)
        services = [
            service("bridged", SERVE),
            service("attached", SERVE, network="environment"),
            service("seed", COUNT, job=True),
        ]
        write_lab(tmp_path, services=services)
        env = {"FORGE_RUNTIME": "docker", "FORGE_NAME": f"r{secrets.token_hex(3)}"}
        forge = ForkedForge(tmp_path, env | home.engine.environ() | {"XDG_STATE_HOME": str(tmp_path / "xdg")})
        forge("up")
        if before:
            forge(before)
        docker_engine.halt(home)
        docker_engine.launch(home)
        forge(after)
        runs = {one["name"]: forge("service", "logs", one["name"]).stdout.split()[-1] for one in services}
        assert runs == {"bridged": "xx", "attached": "xx", "seed": "x"}
        assert forge.data("status")["ok"]
        forge("down")
    finally:
        docker_engine.end(home)
