"""Live updates of services, through the real command, on both of Docker's image stores."""

import json
import shutil

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.docker_engine import installed_docker, new_name
from tests.kit.images import python_image

__all__ = ["installed_docker"]
pytestmark = pytest.mark.docker

BASE = "praxis.test/live-base:dev"
CONTAINERFILE = f"""FROM {BASE}
COPY src /app
COPY settings /settings
RUN python3 -m compileall -q --invalidation-mode unchecked-hash /app
"""
MAIN = """import signal, sys, word
open("/said", "w").write(word.WORD)
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
signal.pause()
"""
RULES = [
    {"source": "src", "target": "/app"},
    {"source": "src/web", "target": "/app/web", "restart": ["service/web"]},
]


class Lab(ForkedForge):
    def put(self, name, text):
        (path := self.folder / "app" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def write(self, rules):
        image = f"{self.folder.name}:dev"
        check = {"type": "exec", "command": ["python3", "-c", "open('/said')"], "interval": "100ms"}
        service = {
            "image": image,
            "args": ["python3", "/app/main.py"],
            "healthCheck": check | {"retries": 200},
        }
        spec = {
            "runtime": {"provider": "docker"},
            "images": [{"name": image, "build": {"context": "app", "liveUpdate": rules}}],
            "services": [service | {"name": name} for name in ("web", "worker")],
        }
        head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
        document = head | {"metadata": {"name": self.folder.name}, "spec": spec}
        (self.folder / "forge.yaml").write_text(json.dumps(document))

    def planned(self, *flags):
        return {change["name"]: change["cause"] for change in self.data("plan", *flags)["changes"]}

    def ids(self):
        return [self.engine.container(f"{self.folder.name}-{name}").id for name in ("web", "worker")]

    def python(self, service, expression):
        argv = ("python3", "-c", f"import os; print({expression}, end='')")
        return self.engine.exec(f"{self.folder.name}-{service}", argv).out

    def said(self):
        return [self.python(name, "open('/said').read()") for name in ("web", "worker")]

    def layers(self):
        return len(self.engine.image(f"{self.folder.name}:dev")["RootFS"]["Layers"])


@pytest.fixture
def lab(request, tmp_path):
    engine = request.getfixturevalue(getattr(request, "param", "docker"))
    python_image(engine, BASE)
    lab = Lab(tmp_path / new_name(), {"XDG_STATE_HOME": str(tmp_path / "xdg"), **engine.environ()}, 200)
    lab.engine = engine
    lab.put("Containerfile", CONTAINERFILE)
    lab.put("settings", "one")
    lab.put("src/main.py", MAIN)
    lab.put("src/word.py", "WORD = 'one'")
    lab.put("src/web/old/page.py", "")
    lab.put("src/web/kept.py", "")
    lab.put("src/static/old/deep/logo.txt", "")
    lab.put("src/static/uploads/sample.txt", "")
    lab.write(RULES)
    lab("up")
    yield lab
    lab("down")
    assert [c.name for c in engine.containers() if lab.folder.name in str(c.labels)] == []


@pytest.mark.long
@pytest.mark.parametrize(
    "lab", ["docker", pytest.param("installed_docker", marks=pytest.mark.long)], indirect=True
)
def test_an_edit_is_a_layer_and_restarts_only_whom_it_concerns(lab):
    built, (web, worker) = lab.layers(), lab.ids()
    (lab.folder / "app/src/web/old/page.py").unlink()
    lab.put("src/web/new.py", "")
    planned = lab.planned()
    assert planned.keys() == {f"{lab.folder.name}:dev", "web"}
    assert planned[f"{lab.folder.name}:dev"] == "live update of src/web/new.py and 1 more"
    assert "building in full" not in lab("up").stderr
    assert (lab.layers(), lab.ids()[0] == web, lab.ids()[1]) == (built + 1, False, worker)
    assert lab.python("web", "*sorted(os.listdir('/app/web'))") == "__pycache__ kept.py new.py"
    assert lab.planned() == {}

    shutil.rmtree(lab.folder / "app/src/static/old")
    (lab.folder / "app/src/static/uploads/sample.txt").unlink()
    lab.put("src/word.py", "WORD = 'two'")  # the image has its bytecode, which Python would not check
    lab("up")
    assert (lab.said(), lab.layers()) == (["two", "two"], built + 2)
    assert lab.python("web", "*os.listdir('/app/static')") == "uploads"

    lab.put("settings", "two")
    lab("up")
    assert (lab.python("web", "open('/settings').read()"), lab.layers()) == ("two", built)


@pytest.mark.long
def test_a_failed_restart_is_reported_and_the_next_edit_mends_it(lab):
    built = lab.layers()
    lab.put("src/word.py", "raise SystemExit('no word today')")
    failed = lab("up", check=None)
    assert failed.returncode != 0
    assert "no word today" in failed.stderr
    lab.put("src/word.py", "WORD = 'mended'")
    lab("up")
    assert (lab.said(), lab.layers()) == (["mended", "mended"], built + 2)
    (lab.folder / "app/src/word.py").chmod(0o755)
    assert "building in full, because the mode of src/word.py has changed" in lab("up").stderr
    assert lab.python("web", "os.access('/app/word.py', os.X_OK)") == "True"
    lab.put("src/word.py", "WORD = 'mended'  # and still executable")
    lab("up")
    assert lab.layers() == built + 1
    lab("up", "--rebuild")
    assert (lab.said(), lab.layers(), lab.planned()) == (["mended", "mended"], built, {})


def test_a_wrong_rule_or_a_lost_record_never_leaves_old_code_running(lab):
    lab.write([{"source": "src", "target": "/elsewhere", "restart": ["service/w*", "service/typo"]}])
    lab("up")
    lab.put("src/word.py", "WORD = 'two'")
    said = lab("up").stderr
    assert "building in full, because the image has no /elsewhere" in said
    assert "restarts service/typo, but the image runs in: service/web, service/worker" in said
    assert lab.said() == ["two", "two"]
    assert "restarts service/typo" in lab("plan").stderr

    (lab.folder / ".forge/cache/image-histories.json").write_text("{damaged")
    lab.put("src/word.py", "WORD = 'three'")
    lab("up")
    assert (lab.said(), lab.planned()) == (["three", "three"], {})
