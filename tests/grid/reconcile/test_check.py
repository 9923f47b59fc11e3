"""`grid-operator --check` refuses what the operator would not serve, and warns of what it would ignore."""

import json

import pytest

from grid.reconcile.main import main
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.host_sites import edit_yaml
from tests.grid.kit.paid_sites import PRICES, add_api, extend_usage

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
        ({"backendKind": "Local"}, 0, "warning: InferenceProvider m: backendKind"),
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
IN_ACCOUNT = {"cluster": "gateway-east", "model": "chat", "spending": PRICES | {"account": "a"}}


@pytest.mark.parametrize(
    ("usage", "spending", "sites", "fails"),
    [
        (CAPPED, None, ["east", "west"], True),
        ({"upstreams": [IN_ACCOUNT], "accounts": {"a": {"usd_per_month": 3}}}, None, ["west"], True),
        (CAPPED, None, ["east"], False),
        (CAPPED, "", ["east", "west"], False),
        ({"paid": {"chat": PRICES}}, None, ["east", "west"], False),
        ({"paid": "malformed"}, None, ["east", "west"], False),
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
