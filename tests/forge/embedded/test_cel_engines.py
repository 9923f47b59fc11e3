"""Without a CEL engine the package still installs, and every skipped rule is reported."""

import platform
import zipfile
from contextlib import closing
from email import message_from_bytes

import pytest
from hatchling.builders.wheel import WheelBuilder
from packaging.requirements import Requirement

from forge.embedded import cel_engines
from tests.forge.embedded.in_process_api import InProcessApi
from tests.forge.kit.embedded_cluster import definition
from tests.kit.release import ROOT

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
WIDGETS = "/apis/lab.test/v1/namespaces/default/widgets"


@pytest.mark.parametrize("rules", [[], [{"rule": "self > 0"}]])
def test_every_write_warns_about_skipped_rules(monkeypatch, tmp_path, rules):
    monkeypatch.setattr(cel_engines, "installed_engine", lambda: None)
    schema = {
        "type": "object",
        "properties": {"size": {"type": "integer", "x-kubernetes-validations": rules}},
    }
    widget = {"apiVersion": "lab.test/v1", "kind": "Widget", "metadata": {"name": "w"}, "size": 0}
    api = InProcessApi(tmp_path / "store")
    with closing(api.journal):
        responses = [api.ask("POST", CRDS, definition("widgets", "Widget", schema))]
        api.settle()
        responses += [api.ask("POST", WIDGETS, widget), api.ask("PATCH", f"{WIDGETS}/w", {"size": -1})]
        assert api.ask("PATCH", f"{WIDGETS}/w", {"size": "large"}).code == 422
    warnings = ['the validation rule "self > 0" was not checked: no CEL engine is installed'] if rules else []
    assert [(r.code, r.warnings) for r in responses] == [(201, warnings), (201, warnings), (200, warnings)]


@pytest.mark.long
@pytest.mark.parametrize(
    ("libc", "python", "required"),
    [
        ("glibc", "3.14", ["cel-expr-python"]),
        ("glibc", "3.15", ["common-expression-language"]),
        ("", "3.14", []),
        ("", "3.15", []),
    ],
)
def test_the_engine_is_required_only_where_it_has_wheels(monkeypatch, tmp_path, libc, python, required):
    monkeypatch.setattr(platform, "libc_ver", lambda: (libc, ""))
    monkeypatch.setenv("PRAXIS_COMPILE", "0")
    (path,) = WheelBuilder(str(ROOT)).build(directory=str(tmp_path), versions=["standard"])
    with zipfile.ZipFile(path) as wheel:
        metadata = message_from_bytes(
            wheel.read(next(n for n in wheel.namelist() if n.endswith("/METADATA")))
        )
    system = {"python_version": python, "platform_machine": "x86_64", "sys_platform": "linux"}
    requirements = map(Requirement, metadata.get_all("Requires-Dist"))
    assert [r.name for r in requirements if "expr" in r.name and r.marker.evaluate(system)] == required


@pytest.mark.parametrize(("text", "code"), [("A", 201), ("Ab", 201), ("bb", 422)])
def test_a_substring_may_end_with_its_string(tmp_path, text, code):
    rules = [{"rule": "self.lowerAscii() != '' && self.substring(0, 1) != 'b'"}]
    schema = {"type": "object", "properties": {"text": {"type": "string", "x-kubernetes-validations": rules}}}
    widget = {"apiVersion": "lab.test/v1", "kind": "Widget", "metadata": {"name": "w"}, "text": text}
    api = InProcessApi(tmp_path / "store")
    with closing(api.journal):
        api.ask("POST", CRDS, definition("widgets", "Widget", schema))
        api.settle()
        assert api.ask("POST", WIDGETS, widget).code == (code if cel_engines.installed_engine() else 201)
