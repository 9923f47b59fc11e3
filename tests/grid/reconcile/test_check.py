"""`grid-operator --check` refuses what the operator would not serve, and warns of what it would ignore."""

import json

import pytest
import yaml

from grid.reconcile.main import main
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.host_sites import edit_yaml
from tests.grid.kit.paid_sites import PRICES, add_api, add_filter_after, extend_usage

OTHER = {"namespace": "grid-system", "name": "other"}


@pytest.mark.parametrize(
    ("spec", "code", "phrase"),
    [
        ({}, 0, ""),
        ({"endpoint": "127.0.0.1:8000"}, 2, "InferenceProvider m: endpoint is not an http or https URL"),
        ({"endpoint": "http://me:pw@127.0.0.1"}, 2, "must not contain a user or a query"),
        ({"models": []}, 2, "a model, tool or agent is required"),
        ({"auth": {"strategy": "sigv4"}}, 2, "sigv4 is not supported"),
        ({"healthCheck": {"tls": {"caSecretRef": OTHER}}}, 2, "tls requires an https endpoint"),
        (
            {"metricsConfig": {"bearerTokenSecretRef": OTHER}},
            0,
            "warning: InferenceProvider m: metricsConfig",
        ),
        ({"spending": {"usdPerDay": 5}}, 2, "needs inputPrice and outputPrice, or listedAs"),
        ({"spending": {"usdPerDay": 5, "listedAs": "gpt-4.1"}}, 0, ""),
        ({"spending": {"unlimited": True}}, 0, ""),
        ({"endpoint": "https://api.openai.com/v1"}, 2, "api.openai.com is a vendor's paid API"),
        ({"endpoint": "https://api.openai.com/v1", "spending": {"unlimited": True}}, 0, ""),
        ({"endpoint": "https://team--vllm.modal.run/v1"}, 0, ""),
        (
            {"backendKind": "Local", "spending": {"unlimited": True}},
            0,
            "warning: InferenceProvider m: backendKind",
        ),
    ],
)
def test_a_providers_settings_are_judged(tmp_path, capsys, spec, code, phrase):
    admin(tmp_path, "init east --host 127.0.0.1 --model m=http://127.0.0.1:8000")
    edit_yaml(tmp_path / "east/resources/providers.yaml", lambda provider: provider["spec"].update(spec))
    capsys.readouterr()
    assert main(["--dir", str(tmp_path / "east"), "--check"]) == code
    errors = capsys.readouterr().err
    assert phrase in errors
    assert bool(errors) == bool(phrase)


CAPPED = {"paid": {"chat": PRICES | {"usd_per_month": 3}}}
UNLIMITED = {"unlimited": True}
IN_ACCOUNT = {"cluster": "gateway-east", "model": "chat", "spending": PRICES | {"account": "a"}}


@pytest.mark.parametrize(
    ("usage", "spending", "sites", "fails"),
    [
        (CAPPED, UNLIMITED, ["east", "west"], True),
        ({"upstreams": [IN_ACCOUNT], "accounts": {"a": {"usd_per_month": 3}}}, UNLIMITED, ["west"], True),
        (CAPPED, UNLIMITED, ["east"], False),
        (CAPPED, "", ["east", "west"], False),
        ({"paid": {"chat": PRICES}}, UNLIMITED, ["east", "west"], False),
        ({"paid": "malformed"}, UNLIMITED, ["east", "west"], False),
    ],
)
def test_a_cap_at_the_edge_that_keeps_an_api_from_other_sites(
    tmp_path, capsys, usage, spending, sites, fails
):
    admin(tmp_path, "init east --host 127.0.0.1 --model m=http://127.0.0.1:8000")
    folder = tmp_path / "east"
    add_api(folder, "https://api.example.com", spending)
    extend_usage(folder / "edge.yaml", usage)
    (known := folder / "state/objects/gridsites").mkdir(parents=True, exist_ok=True)
    for name in sites:
        stored = {"version": 1, "namespace": "", "name": name, "object": {"uid": name}}
        (known / f"{name}.json").write_text(json.dumps(stored))
    assert main(["--dir", str(folder), "--check"]) == (2 if fails else 0)
    advice = "add `spending: {inputPrice: 0.4, outputPrice: 1.6, usdPerMonth: 3}`"
    assert (advice in capsys.readouterr().err) is fails


OPENAI, AZURE, RELAY = "https://api.openai.com/v1", "https://a.openai.azure.com", "https://relay.example.com"
CAP, TYPED = {"usdPerMonth": 3}, {"inputPrice": 1, "outputPrice": 2}
CHAT, MINI = {"name": "chat"}, {"name": "chat", "model": "gpt-4.1-mini"}


def site_with_api(tmp_path, url, spending, models, renamed=""):
    admin(tmp_path, "init east --host 127.0.0.1 --model m=http://127.0.0.1:8000")
    folder = tmp_path / "east"
    add_api(folder, "")
    spec = {"endpoint": url, "spending": spending, "models": models}
    edit_yaml(folder / "resources/vendor.yaml", lambda provider: provider["spec"].update(spec))
    if renamed:
        rule = {"name": "backend-vendor", "models": {models[0]["name"]: renamed}}
        add_filter_after(
            folder / "provider.yaml", "usage", {"filter": "upstream_rewrite", "clusters": [rule]}
        )
    return folder


@pytest.mark.parametrize(
    ("url", "spending", "models", "renamed", "phrase"),
    [
        pytest.param(OPENAI, CAP, [MINI], "", "", id="a listed model"),
        pytest.param(OPENAI, CAP, [MINI], "gpt-4.1-mini", "", id="with its old rename"),
        pytest.param(OPENAI, CAP, [MINI], "gpt-5", "make the two agree", id="with another"),
        pytest.param(OPENAI, None, [MINI], "", "`spending: {usdPerMonth: 100}`", id="no spending"),
        pytest.param(OPENAI, CAP, [MINI, {"name": "new"}], "", "new has no price", id="an unlisted second model"),
        pytest.param(OPENAI, CAP, [{"name": "gpt-4"}], "new", "does not list new", id="a listed alias of one"),
        pytest.param(OPENAI, CAP, [CHAT], "gpt-4.1-mini", "add `model: gpt-4.1-mini`", id="no price at edges"),
        pytest.param(OPENAI, CAP | TYPED, [CHAT], "gpt-4.1-mini", "", id="an old rename with typed prices"),
        pytest.param(OPENAI, CAP | TYPED, [MINI, {"name": "gpt-5"}], "", "only one model", id="a shared price"),
        pytest.param(OPENAI, CAP | TYPED, [CHAT], "", "`cacheReadPrice: USD`", id="no cache price"),
        pytest.param(OPENAI, CAP | TYPED | {"cacheReadPrice": 0.1}, [CHAT], "", "", id="a typed one"),
        pytest.param(OPENAI, UNLIMITED | TYPED, [CHAT], "", "", id="no limit"),
        pytest.param(OPENAI, CAP | TYPED | {"outputPrice": 0}, [CHAT], "", "", id="an embedding model"),
        pytest.param("https://openrouter.ai/api/v1", CAP | TYPED, [CHAT], "", "", id="a vendor that reports costs"),
        pytest.param(RELAY, CAP | TYPED, [CHAT], "", "", id="an unknown URL"),
        pytest.param(RELAY, UNLIMITED, [CHAT], "", "", id="unlimited alone"),
        pytest.param(RELAY, CAP, [CHAT | {"prices": TYPED}, {"name": "b"}], "", "b has no price", id="one of two is priced"),
        pytest.param(AZURE, CAP, [MINI], "", "Data Zone", id="a deployment's name"),
        pytest.param(AZURE, CAP | {"listedAs": "gpt-4.1"}, [MINI], "", "", id="and its model"),
    ],
)  # fmt: skip
def test_every_model_of_a_paid_api_needs_a_price(tmp_path, capsys, url, spending, models, renamed, phrase):
    folder = site_with_api(tmp_path, url, spending, models, renamed)
    capsys.readouterr()
    assert main(["--dir", str(folder), "--check"]) == (2 if phrase else 0)
    assert phrase in capsys.readouterr().err


def test_an_edges_budget_is_a_limit_that_needs_the_cache_price(tmp_path, capsys):
    folder = site_with_api(tmp_path, OPENAI, UNLIMITED | TYPED, [CHAT])
    extend_usage(folder / "edge.yaml", {"usd_per_day": {"default": None, "alice": 5}})
    assert main(["--dir", str(folder), "--check"]) == 2
    assert "cacheReadPrice" in capsys.readouterr().err


def test_a_site_starts_with_two_servers_of_one_model(tmp_path):
    admin(tmp_path, "init east --host 127.0.0.1 --model m=http://gpu-1:8000 --model m=http://gpu-2:8000")
    documents = yaml.safe_load_all((tmp_path / "east/resources/providers.yaml").read_text())
    assert [each["metadata"]["name"] for each in documents] == ["m", "m-2"]
    assert main(["--dir", str(tmp_path / "east"), "--check"]) == 0
