"""A suite finds the contexts and kubeconfig files that forge.yaml declares, and nobody else's file is touched."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from forge.host.file_lists import Scope, list_files
from forge.host.files import LabFiles
from forge.plan.build_context.ignore import DockerIgnore
from forge.plan.clusters.kubeconfig_links import FOLDER, target_name
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.released_forge import run_released
from tests.forge.kit.runtime_labs import write_lab

pytestmark = [pytest.mark.slow, pytest.mark.needs("kubectl")]

BOTH = {"path": "build/kubeconfig", "clusters": ["host", "member"]}
MEMBER = {"path": "~/.kube/member.config", "clusters": ["member"], "address": "node"}
SHARE = {"type": "secret", "name": "member", "namespace": "default", "files": {"config": "build/kubeconfig"}}


@pytest.fixture
def project(tmp_path):
    made = []

    def project(name):
        (tmp_path / name).mkdir()
        env = {"FORGE_RUNTIME": "embedded", "HOME": str(tmp_path), "XDG_STATE_HOME": str(tmp_path / "xdg")}
        made.append(ForkedForge(tmp_path / name, env, 120))
        return made[-1]

    yield project
    for forge in made:
        if forge.folder.exists():
            forge("down")


def write(forge, *kubeconfigs, context="shop-host", steps=()):
    clusters = [{"name": "host", "context": context, "stacks": ["s"]}, {"name": "member"}]
    stacks = {"s": {"steps": list(steps)}}
    write_lab(
        forge.folder,
        runtime={"clusterPrefix": ""},
        network={"name": "kind"},
        clusters=clusters,
        kubeconfigs=kubeconfigs,
        stacks=stacks,
    )


def kubectl(file, *arguments, check=True):
    command = ["kubectl", "--kubeconfig", file, "--cache-dir", "", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=check).stdout.strip()


def contexts(file):
    return kubectl(file, "config", "get-contexts", "-oname").split(), kubectl(
        file, "config", "current-context", check=False
    )


def said(done):
    return " ".join(done.stderr.split())


def test_the_files_follow_the_clusters_from_up_to_down(project, tmp_path):
    forge = project("shop")
    both, member = forge.folder / "build/kubeconfig", tmp_path / ".kube/member.config"
    in_step = {"type": "exec", "command": ["kubectl", "--context", "shop-host", "get", "nodes"]}
    write(forge, BOTH, MEMBER, steps=[SHARE, in_step])
    forge("up")
    assert contexts(both) == (["kind-member", "shop-host"], "shop-host")
    assert kubectl(member, "get", "nodes", "-oname")
    assert both.resolve().is_relative_to(forge.folder / ".forge")
    assert both.stat().st_mode & 0o777 == 0o600
    shared = kubectl(both, "get", "secret/member", "-ogo-template={{.data.config | base64decode}}")
    assert shared == both.read_text().strip()
    assert not list(LabFiles(forge.folder, forge.folder / ".forge").tree("build", DockerIgnore(())))
    assert not list_files(forge.folder / "build", Scope.PROJECT, forge.folder / ".forge")

    in_plain_shell = ForkedForge(forge.folder, {**forge.env, "KUBECONFIG": str(member)})
    assert "spec.kubeconfigs" in said(in_plain_shell("cluster", "kubeconfig", "host", "--merge", check=8))
    assert contexts(member) == (["kind-member"], "kind-member")

    identity = kubectl(both, "get", "namespace/kube-system", "-ojsonpath={.metadata.uid}")
    kubectl(both, "config", "set-cluster", "theirs", "--server=https://theirs.test")
    kubectl(both, "config", "use-context", "kind-member")
    write(forge, BOTH, context="renamed", steps=[SHARE])
    forge("test", "--", "kubectl", "--context", "renamed", "get", "nodes")
    assert contexts(both) == (["kind-member", "renamed"], "renamed")
    assert kubectl(both, "get", "namespace/kube-system", "-ojsonpath={.metadata.uid}") == identity
    assert forge("cluster", "kubectl", "host", "--", "config", "current-context").stdout.strip() == "renamed"
    assert not member.is_symlink()
    forge("status")

    forge("cluster", "delete", "host")
    assert contexts(both) == (["kind-member"], "")

    (forge.folder / "forge.yaml").unlink()
    kept = Path(re.search(r"are now in (\S+)", said(forge("down")))[1])
    assert kubectl(kept, "config", "get-clusters").split() == ["NAME", "theirs"]
    assert (kept.stat().st_mode & 0o777, kept.is_relative_to(forge.folder)) == (0o600, False)
    assert [path.name for path in forge.folder.rglob("*")] == ["build"]


def copy_another_labs_link(path):
    original = path.parent.with_name("original")
    target = original / ".forge" / FOLDER / target_name(original / path.name)
    target.parent.mkdir(parents=True)
    target.touch()
    path.symlink_to(target)


@pytest.mark.parametrize(
    ("path", "make", "why"),
    [
        ("old", lambda path: path.write_text("mine"), "a file that Forge did not make"),
        ("old", lambda path: path.symlink_to("nowhere"), "a link that Forge did not make"),
        ("old", copy_another_labs_link, "a copied or moved link"),
        ("old/config", lambda path: path.write_text("mine"), "Not a directory"),
        ("../.kube/config", Path.touch, "your own kubeconfig"),
    ],
)
def test_a_path_that_is_not_the_labs_is_refused_before_anything_is_created(project, path, make, why):
    forge = project("shop")
    write(forge, BOTH, {"path": path, "clusters": ["host"]})
    make(forge.folder / "old")
    before = (forge.folder / "old").lstat()
    assert why in said(forge("up", check=8))
    assert why in said(forge("plan"))
    assert why in said(forge("status", check=None))
    assert (forge.folder / "old").lstat().st_ctime_ns == before.st_ctime_ns
    assert not (forge.folder / "build").exists()
    assert not (forge.folder / ".forge/clusters").exists()


@pytest.mark.long
def test_another_labs_link_is_taken_or_removed_only_once_that_lab_is_gone(project, tmp_path):
    first, second = project("first"), project("second")
    own = {"path": "~/first.config", "clusters": ["host"]}
    write(first, MEMBER, own)
    write(second, MEMBER)
    first("up", "--name", "first")
    refusal = said(second("up", check=8))
    assert "inputs" in refusal
    assert "--name" not in refusal
    second("gc")
    assert kubectl(tmp_path / "first.config", "get", "nodes", "-oname")

    first("stop", "--name", "first")
    shutil.rmtree(first.folder)
    second("up")
    second("gc")
    assert not (tmp_path / "first.config").is_symlink()
    assert kubectl(tmp_path / ".kube/member.config", "get", "nodes", "-oname")


@pytest.mark.long
def test_a_released_copy_keeps_its_names_until_down(project):
    forge = project("shop")
    write_lab(forge.folder, runtime={"clusterPrefix": ""}, clusters=[{"name": "hub"}])
    run_released(forge, "0.15.0", "up", "--name", "copy")
    try:
        planned = forge("plan", "--name", "copy", "--output", "json")
        assert json.loads(planned.stdout)["data"]["changes"] == []
        assert "after `down`" in said(forge("plan", "--name", "copy"))
    finally:
        forge("down", "--name", "copy")
    forge("test", "--name", "copy", "--", "kubectl", "--context", "kind-hub", "get", "nodes")
