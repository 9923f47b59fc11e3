"""What a release has recorded about a lab is read whole: its state, its flags and its kept data."""

import json
import subprocess
import sys

import pytest

from forge.plan.faults.records import ContainerRun, FaultMode, TargetType
from forge.plan.values import Key
from forge.state import attachments, kept_data
from forge.state.migrations import VERSION
from forge.state.model import to_json
from forge.state.overrides import read_overrides
from forge.state.store import StateStore
from tests.kit import release

pytestmark = pytest.mark.slow

WRITE = """
import sys
from pathlib import Path
from forge.plan.objects import CommandEdit, ObjectRef
from forge.plan.values import Key, Owner, Recorded, RecordPhase
from forge.spec.compose.project import ComposeRequest
from forge.state import kept_data
from forge.state.model import State
from forge.state.overrides import OVERRIDES_FILE, Overrides
from forge.state.store import StateStore

folder = Path(sys.argv[1])
web = ObjectRef("apps/v1", "Deployment", "shop", "web", "uid-of-web")
edit = CommandEdit("step/dev/app/01-manifest", web, (("spec", "replicas"),), "digest")
records = [
    Recorded(Key("step", "dev/app/02-exec"), RecordPhase.CREATED, edits=(edit,)),
    Recorded(Key("step", "dev/app/03-wait"), RecordPhase.CREATED, lasting=("uid-of-db",)),
]
StateStore(folder).write(State(Owner("shop", "id-1"), resources={one.key: one for one in records}))
overrides = Overrides(
    compose=ComposeRequest(("compose.ci.yaml",), ("tools",), ("ci.env",)),
    on_demand=("seed",),
    project="shop",
    is_project_chosen=True,
    volume_names={"data": {"ci_data", "dev_data"}},
)
(folder / OVERRIDES_FILE).parent.mkdir()
(folder / OVERRIDES_FILE).write_text(overrides.model_dump_json(exclude_defaults=True))
if hasattr(kept_data, "KeptVolume"):  # from 0.14.0 on
    volume = kept_data.KeptVolume("data", "id-1", True, kept_data.Kept.ALWAYS, {}, frozenset({"dev_data"}))
    volumes = dict(volumes={"shop_data": volume})
else:
    volumes = dict(
        names={"volume/data": "shop_data"},
        made_by={"shop_data": "id-1"},
        own_ids={"id-1"},
        compose_names={"data": {"dev_data"}},
    )
kept_data.write(folder, kept_data.KeptData(root=str(folder.parent), environment="shop", runtime="docker", **volumes))
"""


@pytest.fixture(params=release.since("0.9.0"))
def state_dir(request, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    folder = tmp_path / ".forge"
    subprocess.run([sys.executable, "-c", WRITE, folder], cwd=release.source(request.param), check=True)
    return folder


def test_the_records_of_a_lab_keep_every_field(state_dir):
    state = StateStore(state_dir).read()
    (edit,) = state.resources[Key("step", "dev/app/02-exec")].edits
    assert (edit.ref.uid, edit.paths, edit.digest) == ("uid-of-web", (("spec", "replicas"),), "digest")
    assert state.resources[Key("step", "dev/app/03-wait")].lasting == ("uid-of-db",)
    stored = json.loads((state_dir / "state.json").read_text())
    if stored["version"] < 4:
        for record in stored["resources"].values():
            record["mayHaveOldHash"] = True
    assert to_json(state) == stored | {"version": VERSION}

    overrides = read_overrides(state_dir)
    flags = overrides.compose
    assert (flags.files, flags.profiles, flags.env_files) == (("compose.ci.yaml",), ("tools",), ("ci.env",))
    assert (overrides.on_demand, overrides.project, overrides.is_project_chosen) == (("seed",), "shop", True)
    assert overrides.volume_names == {"data": {"ci_data", "dev_data"}}

    (kept,) = kept_data.own(state_dir)
    volume = kept.volumes["shop_data"]
    assert (kept.actual_names(), volume.made_by) == ({Key("volume", "data"): "shop_data"}, "id-1")
    assert (volume.is_own, volume.compose_names) == (True, {"dev_data"})


WRITE_ATTACHMENT = """
import sys
from pathlib import Path
from forge.plan.attachment import Attachment
from forge.plan.objects import ObjectRef
try:
    from forge.plan.faults.pod_traffic import PodPlace, PodTraffic
    from forge.plan.faults.records import Fault, FaultMode
except ImportError:  # before 0.13.0
    from forge.plan.faults import Fault, FaultMode
    from forge.plan.pod_traffic import PodPlace, PodTraffic
from forge.state import attachments
from forge.state.model import State
from forge.state.store import StateStore

folder = Path(sys.argv[1])
web = ObjectRef("apps/v1", "Deployment", "shop", "web", "uid-of-web")
attachment = Attachment("dev", "id-1", "/project", "docker", "unix:///engine", True, workloads=(web,))
pod = PodPlace("shop", "web-1", "uid-of-pod", "dev-worker", ("10.244.1.5",))
traffic = PodTraffic(
    "dev/shop/deployment/web", ("dev/api",), "both", 1.0, "FORGE-POD-1", (pod,), (), (("10.96.0.1", 443),)
)
fault = Fault("partition:dev/shop/deployment/web:dev/api", FaultMode.PARTITION, 1.0, pod_traffic=traffic)
StateStore(folder).write(State(attachment.owner, runtime="docker", faults=(fault,)))
attachments.write(folder, attachment)
"""


@pytest.mark.parametrize("version", release.since("0.10.0"))
def test_an_attached_cluster_keeps_its_workloads_and_its_pod_fault(version, tmp_path):
    subprocess.run(
        [sys.executable, "-c", WRITE_ATTACHMENT, tmp_path], cwd=release.source(version), check=True
    )
    attachment = attachments.read(tmp_path)
    assert (str(attachment), attachment.workloads[0].uid) == ("the kind cluster dev", "uid-of-web")
    (fault,) = StateStore(tmp_path).read().faults
    traffic = fault.pod_traffic
    assert (traffic.chain, traffic.pods[0].node) == ("FORGE-POD-1", "dev-worker")
    assert (traffic.peers, traffic.api_endpoints) == (("dev/api",), (("10.96.0.1", 443),))


WRITE_NODE_FAULT = """
import sys
from pathlib import Path
from forge.plan.faults import ContainerRun, Fault, FaultMode
from forge.plan.values import Owner
from forge.state.model import State
from forge.state.store import StateStore

fault = Fault("dev/node/dev-worker", FaultMode.KILL, 1.0, container=ContainerRun("id-of-node", 0.5))
StateStore(Path(sys.argv[1])).write(State(Owner("shop", "id-1"), runtime="docker", faults=(fault,)))
"""


def test_a_node_fault_keeps_the_run_that_it_has_hit(tmp_path):
    subprocess.run(
        [sys.executable, "-c", WRITE_NODE_FAULT, tmp_path], cwd=release.source("0.11.0"), check=True
    )
    (fault,) = StateStore(tmp_path).read().faults
    assert (fault.mode, fault.target.type, fault.target.name) == (
        FaultMode.KILL,
        TargetType.NODE,
        "dev-worker",
    )
    assert fault.container == ContainerRun("id-of-node", 0.5)
