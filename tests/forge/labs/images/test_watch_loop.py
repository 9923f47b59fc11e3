"""`up --watch` with uvicorn, as services on Docker and from a Helm chart on KIND."""

import json
import re
import signal
import subprocess
import sys
import time
from contextlib import contextmanager

import pytest

from tests.forge.kit import web_app
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.web_app import RELOADING_SERVER, SERVER, WebApp
from tests.kit.docker_engine import new_name

pytestmark = pytest.mark.slow

WATCHING = "watching for changes"
RULE = {"source": "src", "target": "/srv/app"}
# As PID 1 without a handler, it ignores SIGTERM.
WORKER = ["python3", "-c", "import main, time; time.sleep(9999)"]
_ON_SIGHUP = """
import importlib, signal, main
signal.signal(signal.SIGHUP, lambda *_: importlib.reload(main))
signal.signal(signal.SIGTERM, lambda *_: exit())
while True:
    signal.pause()
"""
SIGNALLED = ["python3", "-c", _ON_SIGHUP]
PORT = 30001


def until(condition, explain=str):
    deadline = time.monotonic() + 300
    while not condition():
        assert time.monotonic() < deadline, explain()
        time.sleep(0.1)


class Lab(WebApp):
    def __init__(self, parent, engine, env):
        super().__init__(parent / new_name())
        self.engine = engine
        env = {"XDG_STATE_HOME": str(parent / "xdg"), **env, "FORGE_MIN_UPTIME": ""}
        self.forge = ForkedForge(self.folder, env, 400)
        self._log = parent / "watch.log"
        self._seen = 0

    @contextmanager
    def watching(self):
        argv = [sys.executable, "-m", "forge", "up", "--watch"]
        self._seen = 0
        with (
            self._log.open("w") as log,
            subprocess.Popen(argv, cwd=self.folder, env=self.forge.environ, stdout=log, stderr=log) as up,
        ):
            self._up = up
            try:
                yield
            finally:
                up.terminate()
        assert up.returncode == 128 + signal.SIGTERM

    def sees(self, *patterns):
        """Wait for the patterns in any order, in the output since the last call."""

        def output():
            assert self._up.poll() is None, self._log.read_text()
            return self._log.read_text()[self._seen :]

        until(lambda: all(re.search(pattern, output()) for pattern in patterns), output)
        text = output()
        self._seen += len(text)
        return text

    def service(self, name, args, **fields):
        return {"name": name, "image": self.image, "args": args, **fields}

    def container(self, service):
        return self.engine.container(f"{self.folder.name}-{service}")

    def kubectl(self, *arguments):
        return self.forge("cluster", "kubectl", "dev", "--", *arguments).stdout

    def serves(self, word):
        address = self.engine.container(self.node).address
        until(lambda: web_app.answer(address, PORT) == word, self._log.read_text)


@pytest.fixture(scope="module")
def engine(docker):
    web_app.import_base(docker)
    return docker


@pytest.fixture
def lab(engine, tmp_path):
    lab = Lab(tmp_path, engine, engine.environ())
    yield lab
    lab.forge("down")
    assert not (lab.folder / ".forge").exists()


@pytest.mark.long
@pytest.mark.docker
def test_a_reloading_service_keeps_its_container_and_a_worker_restarts(lab):
    lab.put("app/src/old.txt", "")
    services = [lab.service("web", RELOADING_SERVER), lab.service("worker", WORKER)]
    lab.configure([RULE | {"reload": ["service/web"]}], services=services)
    with lab.watching():
        lab.sees(WATCHING, r"web +\| serving first")
        web = lab.container("web")
        lab.edit("second")
        line = "changed: app/src/main.py; .*reloaded service/web"
        lab.sees(line, "restarted service/worker", r"web +\| serving second", r"worker \| serving second")
        (lab.folder / "app/src/old.txt").rename(lab.folder / "app/src/new.txt")
        lab.sees("reloaded service/web")
    listing = "import glob, os; print(glob.glob('*.txt'), os.stat('main.py').st_uid)"
    assert lab.engine.exec(web.id, ("python3", "-c", listing)).out == "['new.txt'] 1000\n"
    assert lab.forge.data("plan")["changes"] == []
    assert "deletes" not in lab.forge("plan", "--replace=service/web").stdout
    lab.engine.run("kill", lab.container("worker").id)  # `down` would wait for it


@pytest.mark.long
@pytest.mark.docker
def test_a_save_ends_the_wait_for_a_version_that_never_gets_healthy(lab):
    check = {"type": "tcp", "port": 8000, "startPeriod": "1h"}
    lab.configure([RULE], services=[lab.service("web", SERVER, healthCheck=check, network="environment")])
    with lab.watching():
        lab.sees(WATCHING)
        lab.put("app/src/main.py", "print('stuck'); import time; time.sleep(9999)")
        lab.sees("stuck")
        lab.edit("mended")
        lab.sees("stopped waiting", "restarted service/web", "serving mended")


@pytest.mark.docker
@pytest.mark.long
def test_a_signal_reloads_a_service_and_its_later_crash_is_reported(lab):
    rule = RULE | {"reload": ["service/web"], "signal": "SIGHUP"}
    lab.configure([rule], services=[lab.service("web", SIGNALLED)])
    with lab.watching():
        lab.sees(WATCHING, "serving first")
        lab.edit("second")
        lab.sees("reloaded service/web", "serving second")
        lab.put("app/src/main.py", "import time; time.sleep(10); raise SystemExit(3)")
        lab.sees("web exited with 3")
        lab.edit("mended")
        lab.sees("restarted service/web", "serving mended")


@pytest.mark.long
@pytest.mark.docker
def test_a_first_start_must_stay_up(lab):
    lab.put("app/src/main.py", "import time; time.sleep(1); import no_such_module")
    lab.configure([RULE], services=[lab.service("worker", WORKER)])
    assert "no_such_module" in lab.forge("up", check=6).stderr


@pytest.mark.kind
@pytest.mark.long
class TestOnKind:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster_lab(engine, kind, tmp_path_factory):
        lab = Lab(tmp_path_factory.mktemp("watch"), engine, kind.env)
        yield lab
        lab.forge("down")

    @pytest.fixture
    def lab(self, cluster_lab, kind):
        cluster_lab.edit("first")
        cluster_lab.deploy("web", RELOADING_SERVER, PORT)
        cluster_lab.deploy("worker", WORKER, terminationGracePeriodSeconds=3600)
        cluster_lab.configure([RULE | {"reload": ["deployment/web"]}], kind.node_image, wait=True)
        cluster_lab.forge("up")
        return cluster_lab

    def test_an_edit_waits_for_no_grace_period_and_upgrades_no_release(self, lab):
        secrets = lab.kubectl("get", "secrets", "--output=json")
        lab.edit("second")
        lab.forge("up", "--timeout=200")
        until(lambda: "serving second" in lab.forge("logs", "worker").stdout)
        assert lab.kubectl("get", "secrets", "--output=json") == secrets
        lab.edit("third")
        lab.forge("up", "--rebuild", "--timeout=200")
        until(lambda: "Terminating" not in lab.kubectl("get", "pods"), lambda: lab.kubectl("get", "pods"))

    def test_an_edit_a_typo_and_its_fix_reach_running_and_new_pods(self, lab):
        with lab.watching():
            lab.sees(WATCHING, r"dev/web-\S+ +\| serving first")
            lab.edit("second")
            lab.sees("reloaded deployment/web", r"dev/worker-\S+ +\| serving second")
            lab.serves("second")
            lab.put("app/src/main.py", "a typo")
            lab.sees(r"dev/worker-\S+ +\| SyntaxError", r"dev/worker-\S+ exited with 1")
            lab.edit("mended")
            lab.sees("reloaded deployment/web", r"dev/web-\S+ +\| serving mended")
            lab.kubectl("exec", "deployment/web", "--", "sh", "-c", "kill 1")
            lab.sees(r"dev/web-\S+ exited with", r"dev/web-\S+ +\| serving mended")
            lab.kubectl("delete", "pod", "--selector=app=web")
            lab.sees(r"dev/web-\S+ +\| serving mended")

    def test_a_signal_reloads_a_pod(self, lab, kind):
        lab.deploy("web", SIGNALLED)
        lab.configure([RULE | {"reload": ["deployment/web"], "signal": "SIGHUP"}], kind.node_image)
        with lab.watching():
            lab.sees(WATCHING)
            lab.edit("second")
            lab.sees("reloaded deployment/web", r"dev/web-\S+ +\| serving second")

    def test_an_init_containers_log_is_shown_while_helm_waits_and_a_save_ends_that(self, lab):
        init = {"name": "migrate", "image": lab.image, "command": ["python3", "-c", "import migration"]}
        lab.deploy("web", SERVER, PORT, initContainers=[init])
        with lab.watching():
            assert WATCHING not in lab.sees("migrate exited with 1", "No module named 'migration'")
            lab.put("app/src/migration.py", "")
            assert re.search("changed: .*restarted", lab.sees(f"changed: .*{WATCHING}"))

    def test_a_hook_that_runs_the_image_runs_again(self, lab):
        container = {"name": "main", "image": lab.image, "command": ["python3", "main.py"]}
        metadata = {"name": "hook", "annotations": {"helm.sh/hook": "post-upgrade"}}
        spec = {"restartPolicy": "Never", "containers": [container]}
        hook = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
        lab.put("chart/templates/hook.yaml", json.dumps(hook, indent=1))
        lab.forge("up")
        lab.edit("second")
        assert "because a hook runs the image" in lab.forge("up").stdout
        assert lab.forge("logs", "hook").stdout == "dev/hook | serving second\n"
