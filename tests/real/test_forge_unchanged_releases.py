"""An edit to one chart upgrades only that chart, with real helm on a real API server."""

import json

import pytest

from tests.real.stack_lab import MAP

pytestmark = pytest.mark.apiserver

OWN_MAP = MAP % ("'{{ .Release.Name }}'", "{{ toJson .Values | quote }}")
LOOKUP = MAP % ("copy", '{{ dig "data" "v" "" (lookup "v1" "ConfigMap" "NS" "first") | quote }}')
WAIT = "type: wait, resource: configmap/first, namespace: NS, condition: exists"
COMMAND = "type: exec, command: ['true']"
CAPTURE = "type: capture, resource: configmap/first, namespace: NS, jsonpath: '{%s}', key: seen"
READS = "{seen: '{{ captures.east.seen }}'}"


def release(name, values="{}", chart="chart"):
    return f"type: helm, release: {name}, chart: {chart}, namespace: NS, values: {values}"


def long(*values, id):  # noqa: A002 - as in pytest.param
    return pytest.param(*values, id=id, marks=pytest.mark.long)


@pytest.mark.parametrize(
    ("later", "revision"),
    [
        pytest.param([WAIT, release("last"), WAIT], 1, id="an unchanged release is skipped"),
        long([COMMAND, release("last")], 2, id="a command may have changed anything"),
        long([release("last", chart="reader")], 2, id="a chart that reads the cluster"),
        long([CAPTURE % ".metadata.uid", release("last", READS)], 1, id="a capture with the same value"),
        long([CAPTURE % ".data.v", release("last", READS)], 2, id="a capture with a new value"),
    ],
)
def test_after_an_edit_to_the_first_release(lab, later, revision):
    lab.write("chart/templates/a.yaml", OWN_MAP)
    lab.write("reader/Chart.yaml", "{apiVersion: v2, name: reader, version: 1.0.0}")
    lab.write("reader/templates/copy.yaml", LOOKUP)
    lab.up(release("first"), *later)
    lab.up(release("first", "{edited: true}"), *later)
    revisions = {one["name"]: int(one["revision"]) for one in json.loads(lab.run("helm list -ojson"))}
    assert revisions == {"first": 2, "last": revision}
