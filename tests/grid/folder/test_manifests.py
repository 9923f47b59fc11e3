"""A file of resources is read as strictly as an API server would read it."""

import base64
import codecs

import pytest
import yaml

from grid.crd.schema import definitions
from grid.crd.spending_rules import cel_rules
from grid.folder.layout import FolderError
from grid.folder.manifests import parse_manifests

HEAD = "apiVersion: grid.praxis-proxy.io/v1alpha1\nkind: {}\nmetadata: {{name: a}}\nspec:\n"
SITE = HEAD.format("GridSite") + "  gridNetworkRef: net\n"
NETWORK = HEAD.format("GridNetwork")
PROVIDER = HEAD.format("InferenceProvider")
PROVIDER += "  gridNetworkRef: net\n  providerKind: vllm\n  backendKind: local\n  endpoint: http://a\n"
PRICES = "  spending:\n    inputPrice: 1\n    outputPrice: 2\n"
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\n"
BROKEN_RULES = [
    SITE + "  egress: {address: 'a:1'}\n  gatewayEndpoint: {address: 'b:1'}\n",
    NETWORK + "  scoringPolicy: {strategy: noMetrics, weights: {}}\n",
    NETWORK + "  admissionPolicy: {pressure: {enterThreshold: 0.5}}\n",
]


def problems(text):
    with pytest.raises(FolderError) as raised:
        parse_manifests("f.yaml", text.encode(), "ns")
    return raised.value.problems


@pytest.mark.parametrize(
    ("text", "start"),
    [
        pytest.param(SITE + "  sovereignityZone: eu\n", "6: spec.sovereignityZone: unknown", id="misspelt"),
        pytest.param(SITE + "  sovereignty_zone: eu\n", "6: spec.sovereignty_zone: unknown", id="snake case"),
        pytest.param(SITE + "region: eu\n", "6: region: unknown", id="outside the spec"),
        pytest.param(
            PROVIDER + "  accessPolicy:\n    siteSelector:\n      matchExpressions: []\n",
            "11: spec.accessPolicy.siteSelector.matchExpressions: unknown",
            id="nested",
        ),
        pytest.param(
            NETWORK + "  gatewayRefs:\n  - name: a\n    namespace: b\n    external_egress: Deny\n",
            "8: spec.gatewayRefs[0].external_egress: unknown",
            id="in a list",
        ),
        pytest.param(SITE + "---\n" + SITE + "  x: 1\n", "12: spec.x: unknown", id="in a later document"),
        pytest.param(SITE + "  region: eu\n  region: us\n", "7: region is set twice", id="repeated"),
        pytest.param(PROVIDER + PRICES + "    usdPerDay:\n", "12: usdPerDay is empty", id="an empty cap"),
        pytest.param(SITE + "  region: no\n", "6: spec.region: Input should be a valid str", id="Norway"),
        pytest.param(SITE + "  region: 2027-01-01\n", "6: put this value in quotes", id="a date"),
        pytest.param(SITE + "  [a]: b\n", "6: not valid YAML", id="a list as a key"),
        pytest.param(SITE + "\tregion: eu\n", "6: not valid YAML", id="a tab"),
        pytest.param(
            SITE.replace("name: a", "name: ../a"), "3: metadata.name: String", id="a path as a name"
        ),
        pytest.param(SITE.replace("v1alpha1", "v2"), "1: apiVersion: must be", id="another version"),
        pytest.param("kind: Deployment\n", "1: kind: must be one of", id="another kind"),
        pytest.param("- a\n", "1: kind: must be one of", id="no mapping"),
        pytest.param("a: !!bool x\n", " not valid YAML", id="text tagged as a boolean"),
        pytest.param("a: &a [*a]\n", " not valid YAML", id="contains itself"),
        pytest.param(SECRET + "stringData: {../k: v}\n", "4: stringData.../k", id="a path as a key"),
    ],
)
def test_a_fault_is_named_with_its_line(text, start):
    assert problems(text)[0].startswith(f"f.yaml:{start}")


def test_every_rule_of_the_crds_is_checked():
    def messages(schema):
        if isinstance(schema, dict):
            yield from (rule["message"] for rule in schema.get("x-kubernetes-validations", ()))
            schema = list(schema.values())
        for inner in schema if isinstance(schema, list) else ():
            yield from messages(inner)

    found = {problems(text)[0].split(": ", 2)[2] for text in BROKEN_RULES}
    assert found | set(cel_rules().values()) == set(messages(list(definitions())))


@pytest.mark.parametrize("rest", ["data: {k: hunter2!}", "stringData: {k: [hunter2]}", "data: 'hunter2"])
def test_no_message_quotes_a_secret(rest):
    assert "hunter2" not in str(problems(SECRET + rest))


@pytest.mark.parametrize(
    "content",
    [
        codecs.BOM_UTF8 + SITE.encode(),
        SITE.encode("utf-16"),
        f"---\n{SITE}---\n".replace("\n", "\r\n").encode(),
    ],
    ids=["byte order mark", "UTF-16", "CRLF and empty documents"],
)
def test_a_file_from_windows_means_the_same(content):
    assert parse_manifests("f.yaml", content, "ns") == (yaml.safe_load(SITE),)


def test_a_secret_gets_the_namespace_and_its_text_is_encoded():
    (secret,) = parse_manifests("f.yaml", f"{SECRET}stringData: {{token: abc}}".encode(), "ns")
    assert secret["metadata"]["namespace"] == "ns"
    assert base64.b64decode(secret["data"]["token"]) == b"abc"


def test_aliases_that_multiply_are_refused_without_being_expanded():
    levels = [f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}, *a{n}]" for n in range(40)]
    with pytest.raises(FolderError, match="more than 200,000 values"):
        parse_manifests("many.yaml", "\n".join(["a0: &a0 x", *levels]).encode(), "grid-system")
