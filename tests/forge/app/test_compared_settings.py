"""A plan lists a setting exactly if its edit changes the resource's fingerprint."""

import json

import pytest

from forge import catalog
from forge.app.reconcile.field_recorder import FieldRecorder, with_edits
from forge.host.files import LabFiles
from forge.plan.interfaces.resource_kind import PlanContext
from forge.plan.values import Allocation, Change, Key, Recorded, RecordPhase, Verb
from forge.spec.images import Image
from forge.spec.model import Cluster
from forge.spec.services import Service
from tests.forge.spec.reading import load_text

KEY = b"k" * 32
BASE = {
    "cluster": {"name": "it"},
    "service": {"name": "it", "image": "app:1", "network": "environment", "restart": "on-failure"},
    "image": {"name": "it:1", "build": {"context": "."}},
}
EDITS = {
    "cluster": {
        "nodes": {"workers": 2},
        "stacks": ["base"],
        "properties": {"a": 1},
        "nodeImage": "node:2",
        "kindConfig": {"featureGates": {"A": True}},
        "ports": [{"host": 81, "container": 80}],
        "pool": "10.9.0.200-10.9.0.210",
        "allowUncheckedRules": True,
    },
    "service": {
        "image": "app:2",
        "command": ["run"],
        "args": ["run"],
        "entrypoint": ["sh"],
        "autoStart": False,
        "job": True,
        "network": "host",
        "dependsOn": ["db"],
        "ports": [{"host": 81, "container": 80}],
        "volumes": [{"source": "a", "target": "/a"}],
        "env": {"A": "b"},
        "unsetEnv": ["A"],
        "user": "7",
        "secrets": {"A": "word"},
        "workingDir": "/a",
        "shmSize": "1g",
        "restart": "always",
        "init": True,
        "restartOnChange": ["a"],
        "inheritHostGroup": True,
        "healthCheck": {"type": "tcp", "port": 80},
        "healthGate": False,
        "composeDefaults": True,
        "hostname": "a",
        "domainName": "a",
        "tty": True,
        "aliases": ["a"],
        "extraHosts": ["a:10.0.0.1"],
        "dns": ["10.0.0.1"],
        "dnsSearch": ["a"],
        "dnsOptions": ["a"],
        "expose": [80],
        "labels": {"a": "b"},
        "stdinOpen": True,
        "maxRestarts": 2,
        "stopSignal": "SIGINT",
        "stopGracePeriod": "3s",
        "readOnly": True,
        "tmpfs": ["/a"],
        "pid": "host",
        "anonymousVolumes": ["/a"],
        "files": [{"target": "/a", "content": "b"}],
        "devices": ["/dev/a"],
        "groupAdd": ["7"],
        "capAdd": ["CHOWN"],
        "capDrop": ["CHOWN"],
        "privileged": True,
        "ipc": "host",
        "securityOptions": ["a"],
        "cgroup": "host",
        "ociRuntime": "runsc",
        "sysctls": {"a": "1"},
        "ulimits": {"nofile": 9},
        "memory": "1g",
        "memoryReservation": "1g",
        "memorySwap": -1,
        "cpus": 1,
        "cpuShares": 2,
        "cpuset": "0",
        "pidsLimit": 9,
        "oomScoreAdj": 9,
        "envFile": ["a.env"],
        "after": ["east/base"],
        "fromCluster": "east",
    },
    "image": {
        "build": {"context": ".", "args": {"A": "b"}},
        "pull": "never",
        "platform": "linux/arm64",
        "process": ["run"],
        "load": ["east"],
        "when": "a == a",
    },
}
NEED_A_WHOLE_LAB = {
    "cluster": {"driver", "context", "kubeconfig", "flatNetwork"},
    "service": {"address"},
    "image": {"push"},
}
"""The settings that take effect through another driver, or through the addresses that a run allocates."""


def desired(folder, kind, edit):
    (folder / "Dockerfile").write_text("FROM scratch\n")
    (folder / "a.env").write_text("A=b\n")
    (folder / "a").touch()
    spec = {
        "network": {"subnet": "10.9.0.0/24", "loadBalancer": {}},
        "clusters": [{"name": "east", "stacks": ["base"]}],
        "services": [{"name": "db", "image": "db:1"}],
        "images": [],
        "secrets": [{"name": "word"}],
        "stacks": {"base": {"steps": [{"type": "exec", "command": ["true"]}]}},
    }
    spec[f"{kind}s"].append(BASE[kind] | edit)
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "lab"}}
    loaded = load_text(json.dumps({**head, "spec": spec}))
    files = LabFiles(folder, folder / ".forge")
    context = PlanContext(str(folder), str(folder / ".forge"), "docker", Allocation(), files=files, key=KEY)
    one = catalog.KINDS[kind].desire(loaded.environment, context)
    (found,) = [each for each in one if each.key == Key(kind, BASE[kind]["name"])]
    return FieldRecorder(loaded.environment, loaded, KEY).with_fields(found)


@pytest.mark.parametrize(("kind", "model"), [("cluster", Cluster), ("service", Service), ("image", Image)])
def test_every_setting_has_an_edit(kind, model):
    settings = {field.alias for field in model.model_fields.values()}
    assert settings == {"name", *EDITS[kind], *NEED_A_WHOLE_LAB[kind]}


@pytest.mark.parametrize(("kind", "setting"), [(kind, one) for kind, edits in EDITS.items() for one in edits])
def test_the_fields_change_with_the_fingerprint(tmp_path, kind, setting):
    before, after = desired(tmp_path, kind, {}), desired(tmp_path, kind, {setting: EDITS[kind][setting]})
    assert (before.fields != after.fields) == (before.fingerprint != after.fingerprint)


def test_a_recorded_setting_that_is_not_hashed_is_no_edit(tmp_path):
    before, after = desired(tmp_path, "image", {}), desired(tmp_path, "image", {"platform": "linux/arm64"})
    record = Recorded(before.key, RecordPhase.CREATED, fields=before.fields | {"pull": "missing"})
    (change,) = with_edits([Change(Verb.UPDATE, after.key)], {after.key: after}, {after.key: record}, KEY)
    assert [edit.path for edit in change.edits] == ["platform"]
