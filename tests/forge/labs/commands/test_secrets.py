"""No output of Forge has a secret, a part of one or a hash that confirms one."""

import base64
import json
import random
import re
import secrets
import shutil
import string
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from forge.api import open_lab
from forge.spec.problems import ConfigErrors
from tests.forge.kit import leaking_program
from tests.forge.kit.fake_lab import file
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.released_forge import run_released
from tests.forge.spec.reading import load_text
from tests.kit.eventually import eventually

EVERY_FIELD = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: shop}
spec:
  runtime: {provider: embedded}
  inputs:
    - {name: MARKED, secret: true}
    - {name: COLOR, secret: false, default: turquoise}
    - {name: TAG, default: bookworm}
    - {name: DEFAULTED, default: <default>}
    - {name: ARGUMENT}
    - {name: EXECUTED}
    - {name: SET}
    - {name: MAPPED}
  secrets: [{name: own}]
  images: [{name: "leaky:${env:TAG}", process: [python3, -uS], build: {context: app, args: {A: <build>}}}]
  clusters: [{name: east, stacks: [app], properties: {login: <property>}}]
  stacks:
    app:
      steps:
        - {type: secret, name: db, data: {a: <data>, b: "{{ cluster.properties.login }}"}}
        - {type: capture, resource: secret/db, jsonpath: "{.data.a}", key: a, timeout: 9s, interval: 1s}
        - {type: exec, command: [echo, "{{ captures.east.a }}"]}
        - {type: configmap, name: settings, data: {a: "${env:MAPPED}", b: "${env:COLOR}"}}
        - {type: manifest, path: pod.yaml}
        - {type: wait, resource: pod/web, condition: Ready, timeout: 60s}
        - {type: exec, command: [python3, -S, app/leaking_program.py, "${env:EXECUTED}"], env: {LEAK_A: <exec>}}
        - {type: exec, command: [cat, .forge/secrets/own/value]}
  services:
    - name: api
      image: "leaky:${env:TAG}"
      args: [/app/leaking_program.py, "${env:ARGUMENT}", --stay, --token, <flag>]
      volumes: [{source: app, target: /app}]
      envFile: app.env
      secrets: {LEAK_OWN: own}
      env:
        LEAK_A: <literal>
        LEAK_B: "${env:MARKED}"
        LEAK_C: "${env:DEFAULTED}"
        LEAK_D: "${env:SET}"
        MODE: production
        COLOR: "${env:COLOR}"
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
    - name: web
      image: leaky:bookworm
      args: [<program>, --stay]
      env: [{name: LEAK_PASSWORD, value: <pod>}]
      envFrom: [{prefix: LEAK_, secretRef: {name: db}}]
"""
SMALL = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: NAME}
spec:
  runtime: {provider: embedded}
  inputs: [{name: PASSWORD, default: summer2026}]
  secrets: [{name: own}]
  images: [{name: app, process: [sh, -c]}]
  volumes: [{name: rows}]
  clusters: [{name: east, stacks: [app]}]
  stacks:
    app:
      steps:
        - {type: secret, name: db, data: {password: "${env:PASSWORD}"}}
        - {type: capture, resource: secret/db, jsonpath: "{.data.password}", key: a, timeout: 9s, interval: 1s}
        - {type: exec, command: [sh, -c, "echo {{ captures.east.a }} >>runs"]}
  services:
    - {name: api, image: app, args: ["exec sleep 600"], env: {PASSWORD: "${env:PASSWORD}"}}
"""
CAPTURED = base64.b64encode(b"summer2026").decode()


@pytest.fixture
def forge(tmp_path):
    forge = ForkedForge(tmp_path / "lab", {"XDG_STATE_HOME": str(tmp_path / "xdg")})
    (forge.folder / ".forge/secrets/own").mkdir(parents=True)
    (forge.folder / ".forge/secrets/own/value").write_text("autumn2026")
    yield forge
    forge("down", "-v")


class Planter(dict):
    """Makes a secret for each place: three random words, joined by characters that encodings change."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.words = {}

    def __missing__(self, place):
        words = ["".join(self.random.choices(string.ascii_letters + string.digits, k=7)) for _ in range(3)]
        self.words |= dict.fromkeys(words, place)
        one, two = ("".join(self.random.choices(" @/:+&%\"'\\<;=#é€😀", k=2)) for _ in range(2))
        self[place] = words[0] + one + words[1] + two + words[2]
        return self[place]

    def fill(self, text):
        return re.sub(r"<(\w+)>", lambda match: json.dumps(self[match[1]], ensure_ascii=False), text)

    def found_in(self, text):
        """Name the places of the secrets that have a part in the text, as it is or once decoded."""
        views = "\n".join(leaking_program.decodings(text))
        return {place for word, place in self.words.items() if word in views}


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, pytest.param(1, marks=pytest.mark.long)])
def test_planted_secrets_reach_no_output(forge, seed, monkeypatch):
    planted, folder = Planter(seed), forge.folder
    (folder / "app").mkdir()
    (folder / "app/Containerfile").write_text("FROM scratch\n")
    planted["program"] = shutil.copy(leaking_program.__file__, folder / "app")
    (folder / "forge.yaml").write_text(planted.fill(EVERY_FIELD))
    (folder / "pod.yaml").write_text(planted.fill(POD))
    (folder / "app.env").write_text(planted.fill("LEAK_FILE=<file>\n"))
    (folder / ".forge/secrets/own/value").write_text(planted["own"])
    forge.env |= {name: planted[name] for name in ("MARKED", "ARGUMENT", "EXECUTED", "MAPPED")}
    outputs = {}

    def run(command, *more, check=0):
        done = forge(*command.split(), *more, check=check)
        outputs[f"{len(outputs)} {command}"] = done.stdout + done.stderr
        return done.stdout + done.stderr

    run("up --set", f"SET={planted['SET']}")
    raw = eventually(lambda: forge("service", "logs", "api").stdout, lambda text: "ready" in text)
    assert planted.found_in(raw) == {"ARGUMENT", "MARKED", "SET", "default", "file", "flag", "literal", "own"}
    run("export logs bundle")
    run("status --json")
    outputs["up --watch"] = watched(forge)
    outputs |= seen_through_the_api(forge, monkeypatch)
    forge.env |= {name: planted[f"new {name}"] for name in ("MARKED", "ARGUMENT", "MAPPED")}
    run("export logs outdated")
    assert "its secrets are unknown" in (folder / "outdated/problems.txt").read_text()
    assert "turquoise" in run("plan --diff --set COLOR=magenta")
    run("plan --diff --output json")
    (folder / "forge.yaml").write_text(
        planted.fill(EVERY_FIELD).replace("--stay, --token", "--fail, --token").replace("envFile", CHECKED)
    )
    assert "FG0402" in run("up", check=None)

    for path in [
        *folder.glob(".forge/state*"),
        *folder.glob("bundle/**/*.*"),
        *folder.glob("outdated/**/*.*"),
    ]:
        outputs[str(path.relative_to(folder))] = path.read_text()
    assert {name: found for name, text in outputs.items() if (found := planted.found_in(text))} == {}
    assert "ready: leaky:bookworm in production, turquoise" in outputs["bundle/services/api.log"]
    assert "***" in outputs["bundle/clusters/east/default/web/web.log"]


def watched(forge):
    """The output of `up --watch`, once it has the logs of the service and of the pod."""
    log, argv = forge.folder.parent / "watch.log", [sys.executable, "-m", "forge", "up", "--watch"]
    with (
        log.open("w") as output,
        subprocess.Popen(argv, cwd=forge.folder, env=forge.environ, stdout=output, stderr=output) as up,
    ):
        try:
            return eventually(log.read_text, lambda text: text.count("| ready") == 2)
        finally:
            up.terminate()


def seen_through_the_api(forge, monkeypatch):
    """What the page shows, and what pytest's reports make of the raw logs."""
    with monkeypatch.context() as patch:
        for name, value in forge.env.items():
            patch.setenv(name, value)
        with open_lab(forge.folder / "forge.yaml") as lab:
            raw = "\n".join([*(line.text for line in lab.logs()), *lab.pod_log("east", "web")])
            page = eventually(
                lambda: lab.monitor().merged_log().text, lambda text: text.count("| ready") == 2
            )
            return {"masker": lab.masker()(raw), "page": page}


CHECKED = "healthCheck: {type: exec, command: ['false'], retries: 300}\n      envFile"


def test_a_secret_input_cannot_name_anything():
    text = file("name: '${env:A}', env: {name: '${env:A}'}") + "  inputs: [{name: A, secret: true}]\n"
    with pytest.raises(ConfigErrors) as caught:
        load_text(text, environ={"A": "hush"})
    assert [problem.path for problem in caught.value.problems] == ["spec.services[0].name"]


def small(forge):
    text = SMALL.replace("NAME", f"s{secrets.token_hex(4)}")
    (forge.folder / "forge.yaml").write_text(text)
    return yaml.safe_load(text)


def hashes(path: Path):
    """The values in a state file that depend on a password."""
    records = json.loads(path.read_text())["resources"]
    keys = ("cluster/east", "step/east/app/01-secret", "service/api")
    return {records["secret/own"]["id"], *(records[key]["fingerprint"] for key in keys)}


def live_ids(forge):
    return {row["kind"]: row["live"]["id"] for row in forge.data("status")["resources"]}


@pytest.mark.slow
@pytest.mark.parametrize("version", ["0.1.0", pytest.param("0.2.0", marks=pytest.mark.long)])
def test_a_released_lab_gets_keyed_fingerprints_and_nothing_runs_again(forge, version):
    document, state = small(forge), forge.folder / ".forge/state.json"
    del document["spec"]["volumes"]
    (forge.folder / "forge.yaml").write_text(yaml.safe_dump(document))
    run_released(forge, version, "up")
    plain = hashes(state)
    forge("stop")  # its supervisor is too old
    before = {row["kind"]: row["live"]["id"] for row in forge.data("status", check=None)["resources"]}
    forge("export", "logs", "bundle")
    assert {one["verb"] for one in forge.data("up")["plan"]["changes"]} <= {"start", "update", "wait"}
    assert forge.data("plan")["changes"] == []
    assert live_ids(forge) | {"secret": ""} == before | {"secret": ""}
    assert (forge.folder / "runs").read_text() == f"{CAPTURED}\n"
    for path in [*forge.folder.glob(".forge/state*"), *forge.folder.glob("bundle/*.json")]:
        assert not [value for value in (*plain, CAPTURED) if value in path.read_text()], path


@pytest.mark.slow
def test_a_lost_key_or_capture_is_replaced_and_deletes_no_data(forge):
    document, state = small(forge), forge.folder / ".forge"
    forge("up")
    first, before = hashes(state / "state.json"), live_ids(forge)
    (state / "volumes/rows/table").write_text("row")
    for name in ("fingerprint.key", "secrets/_captures.json"):
        assert (state / name).stat().st_mode & 0o777 == 0o600
    (state / "fingerprint.key").unlink()
    assert "was lost" in forge("up").stderr
    assert first.isdisjoint(hashes(state / "state.json"))
    assert live_ids(forge)["cluster"] == before["cluster"]
    assert (state / "volumes/rows/table").read_text() == "row"
    assert "was lost" not in forge("plan", "--detailed-exitcode").stderr
    (state / "secrets/_captures.json").unlink()
    forge("up")
    assert (forge.folder / "runs").read_text().split() == [CAPTURED] * 3
    document["spec"]["runtime"]["clusterPrefix"] = "other"
    (forge.folder / "forge.yaml").write_text(yaml.safe_dump(document))
    assert "deletes all data in the cluster" in forge("plan").stdout
