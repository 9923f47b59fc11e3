"""A release that reads the cluster is never skipped, wherever its template is written."""

import io
import tarfile

import pytest

from forge.host.files import LabFiles
from forge.stack.helm.chart import ChartOptions
from forge.stack.helm.reproducible import is_reproducible

LOOKUP = b'v: {{ lookup "v1" "ConfigMap" "default" "first" }}'
PLAIN = b"v: {{ .Values.v }}"


def packaged(name, content):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        entry = tarfile.TarInfo(f"sub/{name}")
        entry.size = len(content)
        archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


CASES = {
    "a plain template": ("web/templates/a.yaml", PLAIN, True),
    "a lookup": ("web/templates/a.yaml", LOOKUP, False),
    "raw strings": ("web/templates/a.yaml", LOOKUP.replace(b'"', b"`"), False),
    "default values for tpl": ("web/values.yaml", LOOKUP, False),
    "a file for tpl": ("web/files/app.conf", LOOKUP, False),
    "a values file": ("values.yaml", LOOKUP.replace(b'"', b'\\"'), False),
    "a comment in the values": ("web/values.yaml", b"# DNS lookup (seconds)\n" + PLAIN, True),
    "an example in the README": ("web/README.md", LOOKUP, True),
    "a plain subchart": ("web/charts/sub.tgz", packaged("templates/a.yaml", PLAIN), True),
    "a subchart with a lookup": ("web/charts/sub.tgz", packaged("templates/a.yaml", LOOKUP), False),
    "a damaged subchart": ("web/charts/sub.tgz", b"no archive", False),
    "a plain package": ("web.tgz", packaged("templates/a.yaml", PLAIN), True),
    "a package with a lookup": ("web.tgz", packaged("templates/a.yaml", LOOKUP), False),
}


@pytest.mark.parametrize(("name", "content", "may_skip"), CASES.values(), ids=CASES)
def test_only_a_release_that_ignores_the_cluster_may_be_skipped(tmp_path, name, content, may_skip):
    for path, data in {"web/Chart.yaml": b"{name: web, version: 1.0.0}", name: content}.items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_bytes(data)
    chart = name if name == "web.tgz" else "web"
    options = ChartOptions(chart, None, None, {}, ("values.yaml",), plain_http=False, skip_crds=False)
    assert is_reproducible(options, LabFiles(tmp_path, tmp_path / "state")) is may_skip


@pytest.mark.parametrize(
    ("text", "may_skip"),
    [
        pytest.param('{{ "{{" }} lookup "v1" "Secret" "default" "db" }}', False, id="a lookup for tpl"),
        pytest.param('{{ "{{" }} .Capabilities.APIVersions.Has "a/v1" }}', False, id="the served APIs"),
        pytest.param('{{ "{{" }} .Release.Name }}', True, id="another template for tpl"),
        pytest.param("DNS lookup (seconds)", True, id="plain text"),
    ],
)
def test_inline_values_can_read_the_cluster_too(tmp_path, text, may_skip):
    values = {"extraObjects": [{"data": text, "replicas": 1}]}
    options = ChartOptions(
        "web", "https://charts.test", "1.0.0", values, (), plain_http=False, skip_crds=False
    )
    assert is_reproducible(options, LabFiles(tmp_path, tmp_path / "state")) is may_skip
