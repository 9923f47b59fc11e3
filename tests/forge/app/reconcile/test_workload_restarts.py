"""Which workloads `up` rolls when a ConfigMap, Secret or image changes, on one embedded cluster."""

import secrets
import threading

import pytest
import yaml

from forge.app import down, up
from forge.app.adapters import Adapters
from forge.app.lab import LabOptions, find
from forge.host.clusters.input_digests import InputDigests
from forge.plan.objects import ObjectRef
from forge.plan.values import Owner
from forge.render.causes import cause_text
from forge.stack.pods.pod_inputs import RESTART_ON_MOUNT_CHANGE

pytestmark = pytest.mark.slow


CONFIG = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: %(name)s}
spec:
  runtime: {provider: embedded}
  images: [{name: "app:1", process: [v%(image)s]}]
  clusters: [{name: east, stacks: [app]}]
  stacks:
    app:
      steps:
        - {type: secret, name: early, data: {USED: v%(used)s, OTHER: v%(other)s}}
        - {type: manifest, path: app.yaml}
        - {type: configmap, name: late, data: {MODE: v%(late)s}}
"""

MOUNT = {"name": "v", "secret": {"secretName": "early"}}
PROJECTED = {"name": "v", "projected": {"sources": [{"configMap": {"name": "late"}}]}}
QUIET = up.RunListener(lambda _: None, lambda _: None, lambda _: None)


def deployment(name, volumes=(), opt_in="false", **container):
    metadata = {"labels": {"app": name}, "annotations": {RESTART_ON_MOUNT_CHANGE: opt_in}}
    pod = {"containers": [{"name": "c", "image": "other:1", **container}], "volumes": list(volumes)}
    template = {"metadata": metadata, "spec": pod}
    spec = {"replicas": 0, "selector": {"matchLabels": {"app": name}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


WORKLOADS = [
    deployment("whole", envFrom=[{"secretRef": {"name": "early"}}]),
    deployment("key", env=[{"name": "A", "valueFrom": {"secretKeyRef": {"name": "early", "key": "USED"}}}]),
    deployment("late", envFrom=[{"configMapRef": {"name": "late"}}]),
    deployment("optional", envFrom=[{"configMapRef": {"name": "foreign", "optional": True}}]),
    deployment("required", envFrom=[{"configMapRef": {"name": "foreign"}}]),
    deployment("mount", [MOUNT]),
    deployment("opt-in", [MOUNT], opt_in="true"),
    deployment("projected", [PROJECTED], opt_in="true"),
    deployment("image", image="docker.io/library/app:1"),
]


class EmbeddedLab:
    def __init__(self, folder):
        self.lab = find(LabOptions(config=folder / "forge.yaml"))
        self.values = {"name": f"r{secrets.token_hex(3)}"}
        self.adapters = Adapters(self.lab, "embedded", Owner("", ""))
        self.request = up.RunOptions(open_adapters=self.open_adapters)
        self.cancel = threading.Event()
        (folder / "app.yaml").write_text(yaml.safe_dump_all(WORKLOADS))
        self.change("image", "used", "other", "late")

    def open_adapters(self, *arguments):
        """Fresh adapters that share one API client, so that the fixture can close it."""
        adapters = Adapters(*arguments)
        adapters.kube = self.adapters.kube
        return adapters

    def change(self, *names):
        self.values |= {name: secrets.token_hex(8) for name in names}
        self.lab.config.write_text(CONFIG % self.values)

    def up(self):
        assert up.up(self.lab, QUIET, self.cancel, self.request)[1].failed == {}

    def causes(self):
        return [
            cause_text(action.change) for action in up.plan(self.lab, QUIET.note, self.request).plan.actions
        ]

    def templates(self):
        return {one["metadata"]["name"]: one["spec"]["template"] for one in self.kube.find("deploy", None)}

    def rolled_by_up(self):
        """Run `up` and return the restarted workloads. Check that the plan listed each and is now empty."""
        before, causes = self.templates(), " ".join(self.causes())
        self.up()
        rolled = {name for name, template in self.templates().items() if template != before[name]}
        assert all(f"restarts Deployment default/{name} " in causes for name in rolled)
        assert self.causes() == []
        return rolled


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    folder = tmp_path_factory.mktemp("restarts")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(folder / "xdg"))
        lab = EmbeddedLab(folder)
        try:
            lab.up()
            lab.kube = lab.adapters.kube("east")
            assert "restarted-at" not in str(lab.templates())
            yield lab
        finally:
            down.down(lab.lab, QUIET, lab.cancel, request=lab.request)
        lab.kube.close()


@pytest.mark.parametrize(
    ("value", "rolled"),
    [
        ("used", {"whole", "key", "opt-in"}),
        ("other", {"whole", "opt-in"}),
        ("late", {"late", "projected"}),
        ("image", {"image"}),
    ],
)
def test_only_the_readers_of_a_value_are_rolled(lab, value, rolled):
    lab.change(value)
    assert lab.rolled_by_up() == rolled


@pytest.mark.long
def test_a_config_map_that_no_step_applies(lab):
    foreign = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "foreign"}, "data": {"A": "1"}}
    refs = lab.kube.apply([foreign], owner=lab.lab.state().owner, progress=QUIET.note, cancel=lab.cancel)
    assert lab.rolled_by_up() == {"optional"}
    lab.kube.patch("v1", "ConfigMap", "default", "foreign", {"data": {"A": "2"}})
    assert lab.rolled_by_up() == {"optional", "required"}
    lab.kube.delete(refs, cancel=lab.cancel)
    assert lab.rolled_by_up() == {"optional"}


@pytest.mark.parametrize("name", ["inputs.json", "inputs.key"])
def test_lost_digests_restart_nothing_and_the_next_change_is_noticed(lab, name):
    (lab.lab.state_dir / "clusters/east" / name).write_text("")
    assert lab.causes() == []
    lab.change("other")
    assert lab.rolled_by_up() == {"whole", "opt-in"}


def test_a_secret_cannot_be_read_or_guessed_from_what_is_stored(lab, tmp_path):
    files = [*lab.lab.state_dir.glob("clusters/east/inputs.*")]
    assert [file.stat().st_mode & 0o777 for file in files] == [0o600, 0o600]
    stored = str([lab.templates(), *(file.read_bytes() for file in files)])
    value = lab.kube.get("v1", "Secret", "default", "early")["data"]["USED"]
    assert value not in stored
    assert InputDigests(lab.lab.state_dir, "east").digest(f'"{value}"') in stored
    assert InputDigests(tmp_path, "east").digest(f'"{value}"') not in stored


def test_what_a_restart_does_not_reach_is_named_until_it_is_recreated(lab):
    def warnings():
        notes = []
        up.plan(lab.lab, notes.append, lab.request)
        return sorted(" ".join(note.split()[1:4]) for note in notes if "default/once" in note)

    spec = {"restartPolicy": "Never", "containers": [{"name": "c", "image": "app:1", "command": ["true"]}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "once"}, "spec": spec}
    (lab.lab.root / "app.yaml").write_text(yaml.safe_dump_all([*WORKLOADS, pod]))
    lab.up()
    assert warnings() == []
    lab.change("image")
    lab.up()
    assert warnings() == ["Pod default/once started"]
    lab.kube.delete([ObjectRef.of(pod, "default")], cancel=lab.cancel)
    lab.up()
    assert warnings() == []
