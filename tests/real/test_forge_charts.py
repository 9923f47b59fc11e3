"""Dependencies, ignored files, CRDs and previews of charts, with helm 3 and 4."""

import json
import shutil
import sys
import tarfile

import pytest

from forge.host.files import LabFiles
from forge.stack.helm.local_chart import read_chart
from tests.forge.kit.praxis_forge import read_until, watching
from tests.real.stack_lab import BOTH_HELMS, MAP

pytestmark = pytest.mark.apiserver

HELM = "type: helm, release: web, chart: chart, namespace: NS"
CRD = """\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: things.NS.test}
spec:
  group: NS.test
  scope: Namespaced
  names: {kind: Thing, plural: things}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: %s}}}
"""
THING = "apiVersion: NS.test/v1\nkind: Thing\nmetadata: {name: t}\n%s: one\n"
SERVICE = "apiVersion: v1\nkind: Service\nmetadata: {name: s}\nspec: {ports: [{port: %d}]}\n"


def write_chart(lab, folder, version="1.0.0", **dependencies):
    """dependencies: (version, repository) by name."""
    listed = [{"name": n, "version": v, "repository": r} for n, (v, r) in dependencies.items()]
    metadata = {"apiVersion": "v2", "name": folder, "version": version, "dependencies": listed}
    lab.write(f"{folder}/Chart.yaml", json.dumps(metadata))
    lab.write(f"{folder}/templates/a.yaml", MAP % (folder, "{{ .Chart.Version }}"))


def crd(*fields):
    return CRD % json.dumps({name: {"type": "string"} for name in fields})


@pytest.mark.long
@BOTH_HELMS
def test_dependencies_are_built_outside_the_chart_and_follow_its_lock(lab, web):
    repository, chart = lab.forge.folder / "repository", lab.forge.folder / "chart"

    def publish(version):
        write_chart(lab, "remote", version)
        lab.run(f"helm package {lab.forge.folder}/remote -d {repository}")
        lab.run(f"helm repo index {repository}")

    publish("1.0.0")
    write_chart(lab, "inner")
    write_chart(lab, "lib", inner=("1.0.0", "file://../inner"))
    write_chart(lab, "chart", lib=("1.x", "file://../lib"), remote=("1.x", f"{web.http}/repository"))
    lab.run(f"helm dependency update {chart}")
    (chart / "charts/remote-1.0.0.tgz").unlink()
    publish("1.1.0")
    lab.write("lib/templates/a.yaml", MAP % ("lib", "newer than its archive"))
    files = set(chart.rglob("*"))
    lab.up(HELM)
    assert lab.get("cm/inner cm/lib cm/remote", "..v") == "1.0.0 newer than its archive 1.0.0"
    assert set(chart.rglob("*")) == files

    shutil.rmtree(repository)  # a pinned version is cached
    lab.write("inner/templates/a.yaml", MAP % ("inner", "edited"))
    lab.forge("up")
    assert lab.get("cm/inner") == "edited"
    write_chart(lab, "lib", "2.0.0")
    assert "FG0766" in lab.forge("up", check=1).stderr
    write_chart(lab, "lib", chart=("1.0.0", "file://../chart"))
    assert "depends on itself" in lab.forge("up", check=1).stderr


@pytest.mark.long
def test_watch_follows_a_local_dependency_but_no_ignored_file(lab):
    write_chart(lab, "lib")
    write_chart(lab, "chart", lib=("1.0.0", "file://../lib"))
    lab.write("chart/.helmignore", "*.log")
    lab.write("chart/a.log", "")
    lab.configure(HELM)
    with watching(lab.forge, "up") as up:
        read_until(up.stderr, "watching for changes")
        for value in ("one", "two"):
            lab.write("chart/a.log", value)
            lab.write("lib/templates/a.yaml", MAP % ("lib", value))
            assert "changed: lib/templates/a.yaml;" in read_until(up.stderr, "watching for changes")
            assert lab.get("cm/lib") == value


@BOTH_HELMS
@pytest.mark.parametrize(
    "rules",
    [
        "\ufeff*.md\n# a comment\n /top \nci/\r\nd/*.txt\n[^a-y]\\[x\n",
        "d\nt?p/\n\\!a\n",
        "!*[^d]\n",
        "[!z]?x\n[\\!]a\n\\[^x\n",
    ],
)
def test_helmignore_excludes_what_helm_does(lab, rules):
    for name in [
        "a.md",
        "d/a.md",
        "top",
        "d/top",
        "ci/a",
        "d/ci",
        "d/a.txt",
        "e/d/a.txt",
        "!a",
        "z[x",
        "a[x",
        "[^x",
        "templates/.a",
        ".b",
    ]:
        lab.write(f"chart/{name}", "")
    lab.write("chart/.helmignore", rules)
    lab.run(f"helm package {lab.forge.folder}/chart -d {lab.forge.folder}")
    with tarfile.open(lab.forge.folder / "chart-1.0.0.tgz") as archive:
        packed = set(archive.getnames())
    assert set(read_chart("chart", LabFiles(lab.forge.folder, lab.forge.folder)).paths.values()) == packed


@pytest.mark.long
@pytest.mark.parametrize("helm", [pytest.param(4, marks=pytest.mark.long), 3])
def test_crds_are_updated_and_custom_resources_repaired(lab):
    lab.write("chart/crds/thing.yaml", crd("a"))
    lab.write("chart/templates/thing.yaml", THING % "a")
    lab.up(HELM)
    lab.run(f'kubectl patch things.{lab.namespace}.test/t --type=merge -p {{"a":"edited"}}')
    lab.write("chart/crds/thing.yaml", crd("a", "b"))
    assert "properties.b.type" in lab.forge("plan", "--diff").stdout
    lab.forge("up")
    assert lab.get(f"crd/things.{lab.namespace}.test", "..properties.b.type") == "string"
    assert lab.get(f"things.{lab.namespace}.test/t", ".a") == "one"
    lab.forge("plan", "--detailed-exitcode")
    lab.forge("down")
    assert lab.get(f"crd/things.{lab.namespace}.test", "..uid")


@pytest.mark.long
@BOTH_HELMS
def test_the_crds_of_others_are_not_overwritten(lab):
    def fields():
        return set(json.loads(lab.get(f"crd/things.{lab.namespace}.test", "..properties")))

    lab.write("chart/templates/a.yaml", "")
    lab.write("chart/crds/thing.yaml", crd("a"))
    lab.run(f"helm install manual {lab.forge.folder}/chart")
    lab.write("chart/crds/thing.yaml", crd("b"))
    assert "not this release's to update" in lab.up(HELM).stderr
    assert fields() == {"a"}
    lab.run(f"kubectl delete crd/things.{lab.namespace}.test")
    lab.up(HELM + ", values: {again: 1}")
    lab.configure(copy := HELM.replace("web", "copy"))
    lab.forge("up", "--name=copy")
    lab.write("chart/crds/thing.yaml", crd("c"))
    assert "skipCrds" in lab.forge("up", "--name=copy", check=8).stderr
    lab.configure(copy + ", skipCrds: true")
    lab.forge("up", "--name=copy")
    assert fields() == {"b"}
    lab.forge("down")
    lab.configure(copy)
    lab.forge("up", "--name=copy")
    assert fields() == {"c"}


@pytest.mark.long
@pytest.mark.parametrize("helm", [pytest.param(4, marks=pytest.mark.long), 3])
def test_a_preview_has_removed_fields_and_the_clusters_capabilities(lab):
    lab.write(
        "chart/templates/a.yaml", MAP % ("a", "{{ .Capabilities.KubeVersion.Version }}") + "  gone: x\n"
    )
    lab.write("chart/templates/s.yaml", SERVICE % 80)
    lab.up(HELM)
    lab.write("chart/templates/a.yaml", MAP % ("a", "{{ .Capabilities.KubeVersion.Version }}"))
    lab.write("chart/templates/s.yaml", SERVICE % 81)
    diff = lab.forge("plan", "--diff").stdout.split("\n\n", 1)[1]
    assert [line.strip() for line in diff.splitlines() if line.startswith("      ")] == [
        '- data.gone: "x"',
        "~ spec.ports[0].port: 80 -> 81",
        "~ spec.ports[0].targetPort: 80 -> 81",
    ]


EMBEDDED = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: NS}
spec:
  runtime: {provider: embedded}
  images: [{name: "app:1", process: ["%s", -S, -c, "%s"]}]
  clusters: [{name: east, stacks: [app]}]
  stacks: {app: {steps: [{type: helm, release: web, chart: chart, wait: true}]}}
"""
APP = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  minReadySeconds: 2
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec: {containers: [{name: app, image: "app:1"}]}
"""


@pytest.mark.long
@BOTH_HELMS
def test_a_new_image_that_crashes_fails_up_until_it_is_fixed(lab):
    def up(program, check=0):
        lab.write("forge.yaml", EMBEDDED % (sys.executable, program))
        return lab.forge("up", check=check)

    lab.write("chart/templates/a.yaml", APP)
    try:
        up("import signal; signal.pause()")
        for _ in range(2):
            failed = up("print('no database'); raise SystemExit(3)", check=6)
            assert "CrashLoopBackOff" in failed.stderr
            assert "no database" in failed.stderr
        up("import signal; signal.pause() # fixed")
        lab.forge("status")
    finally:
        lab.forge("down")
