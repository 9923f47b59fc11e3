"""Every YAML example in the documentation is valid, and the generated reference is current."""

import re

import pytest
import yaml

from edge.config.expand import LoadContext
from edge.config.model import Gateway
from edge.config.short_form import ShortForm
from edge.filters.registry import _COMMON, FILTERS
from forge.spec.model import EnvironmentSpec
from forge.spec.steps import Stack
from grid.folder.manifests import parse_manifests
from tests import reference
from tests.forge.spec.reading import HEAD, KnownFiles, load_text
from tests.kit.guides import ROOT, blocks
from tests.test_docs import PAGES

CRDS = {
    crd["names"]["kind"]: crd["versions"][0]["schema"]["openAPIV3Schema"]
    for crd in (
        yaml.load(file.read_bytes(), yaml.CSafeLoader)["spec"] for file in ROOT.glob("grid/deploy/crds/*")
    )
}
LISTENER = {
    "listeners": [{"name": "a", "address": "127.0.0.1:1", "filter_chains": ["a"]}],
    "filter_chains": [{"name": "a", "filters": [{"filter": "request_id"}]}],
}
INCLUDED = KnownFiles(
    {
        "../shop/forge.yaml": "spec: {services: [{name: web, image: a, ports: ['80']}, {name: mailer, image: a}]}"
    }
)


def examples():
    for page in PAGES:
        piped = re.findall(r"(?ms)<<'?EOF'?\n(.*?)^EOF", "".join(blocks(page, "sh")))
        for index, text in enumerate((*blocks(page, "yaml"), *piped)):
            # Workflows and alerts have their own tests, and the third is prometheus-adapter's format.
            if not any(word in text for word in ("runs-on", "- alert:", "seriesQuery")):
                yield pytest.param(
                    re.sub(r"\$\([^\n]*sha256\)", "a" * 64, text), id=f"{page.relative_to(ROOT)}-{index}"
                )


def check_resource(value, schema):
    """Check field names, types and choices. Required fields may be left out of an excerpt."""
    types = {"object": dict, "array": list, "string": str, "integer": int, "boolean": bool}
    assert isinstance(value, types.get(schema.get("type"), object))
    assert value in schema.get("enum", [value])
    for item in value if "items" in schema else ():
        check_resource(item, schema["items"])
    for key in value if "properties" in schema else ():
        if key != "metadata":
            check_resource(value[key], schema["properties"][key])


def check_manifest(example):
    if example["kind"] == "Secret":
        assert parse_manifests("example", yaml.safe_dump(example).encode(), "grid-system")
    elif example["kind"] not in ("StatefulSet", "Service"):  # tests/real/plain_kind applies these
        check_resource(example, CRDS[example["kind"]])


def check(example):
    context = LoadContext(dict.fromkeys(re.findall(r"\$\{(\w+)\}", str(example)), "a"))
    match example:
        case [*items]:
            for item in items:
                check(item)
        case {"include": files} if "compose" in str(files):
            pass  # tests/forge/compose/test_include.py loads these with Compose
        case {"kind": "Environment"}:
            load_text(yaml.safe_dump(example))
        case {"kind": _}:
            check_manifest(example)
        case {"spec": spec}:  # uses `include`, `repeat` or `extends`
            head = yaml.safe_load(HEAD)
            load_text(yaml.safe_dump(head | example | {"spec": head["spec"] | spec}), files=INCLUDED)
        case {"models": [{"servers": _}, *_]} | {"listen": _}:
            models = [{"name": "a", "servers": ["http://127.0.0.1:1"]}]
            ShortForm.model_validate({"models": models, **example}, context=context)
        case {"operator": _} | {"edge": _}:  # values of helm/site
            for chart, values in example.items():
                folder = ROOT / ("grid" if chart == "operator" else "edge") / "deploy"
                check_resource(values, yaml.safe_load((folder / "values.schema.json").read_text()))
        case {"metricsConfig": _}:
            check({"kind": "InferenceProvider", "spec": example})
        case {"type": _}:
            Stack.model_validate({"steps": [example]})
        case {"filter": name}:
            options = {key: value for key, value in example.items() if key not in _COMMON}
            FILTERS[name].config.model_validate(options, context=context)
        case _ if set(example) <= set(EnvironmentSpec.model_fields) and "'endpoints'" not in str(example):
            EnvironmentSpec.model_validate({"runtime": {}, **example})
        case _:
            Gateway.model_validate({**LISTENER, **example}, context=context)
            check([chain["filters"] for chain in example.get("filter_chains", ())])


@pytest.mark.parametrize("text", list(examples()))
def test_an_example_is_valid(text):
    check(list(yaml.safe_load_all(text)))


@pytest.mark.parametrize(
    "text",
    ["{filter: cors, typo: 1}", "{kind: GridSite, spec: {typo: 1}}", "{typo: 1}", "{services: [{typo: 1}]}"],
)
def test_a_misspelt_example_is_caught(text):
    with pytest.raises((ValueError, KeyError), match="typo"):
        check(yaml.safe_load(text))


@pytest.mark.parametrize("name", reference.PAGES)
def test_the_reference_is_current(name):
    assert (ROOT / f"docs/reference/{name}.md").read_text("utf-8") == reference.page(name), "run `make docs`"
