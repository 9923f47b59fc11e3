"""`grid-operator --check` refuses what the operator would not serve, and warns of what it would ignore."""

import pytest

from grid.reconcile.main import main
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.host_sites import edit_yaml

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
