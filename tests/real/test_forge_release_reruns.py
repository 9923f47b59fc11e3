"""Which releases an edit upgrades, with real helm on a real API server."""

import json

import pytest

from tests.real.stack_lab import MANIFEST, MAP

pytestmark = pytest.mark.apiserver

OWN_MAP = MAP % ("'{{ .Release.Name }}'", "{{ toJson .Values | quote }}")
HOOK = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: migrated, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
data: {v: "{{ .Release.Revision }}"}
"""
THREE_STACKS = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: NS}
spec:
  runtime: {provider: embedded}
  clusters: [{name: east, driver: existing, context: real, stacks: [before, edited, later]}]
  stacks:
    before: {steps: [{%s}]}
    edited: {steps: [{%s}, {%s}]}
    later: {steps: [{%s}]}
"""


def release(name, values="{}"):
    return f"type: helm, release: {name}, chart: chart, namespace: NS, values: {values}"


def revisions(lab):
    return {one["name"]: int(one["revision"]) for one in json.loads(lab.run("helm list -ojson"))}


def test_a_hook_runs_again_after_an_earlier_step_and_not_otherwise(lab):
    lab.write("chart/templates/hook.yaml", HOOK)
    lab.write("m.yaml", MAP % ("sql", "first"))
    lab.up(MANIFEST, release("web"))
    lab.forge("up")
    assert lab.get("cm/migrated") == "1"
    lab.write("m.yaml", MAP % ("sql", "second"))
    lab.forge("up")
    assert lab.get("cm/migrated") == "2"


def test_an_edit_upgrades_the_rest_of_its_stack_and_no_other_stack(lab):
    lab.write("chart/templates/a.yaml", OWN_MAP)
    for values in ("{}", "{edited: true}"):
        steps = (release("before"), release("edited", values), release("next"), release("later"))
        lab.write("forge.yaml", THREE_STACKS % steps)
        lab.forge("up")
    assert revisions(lab) == {"before": 1, "edited": 2, "next": 2, "later": 1}
