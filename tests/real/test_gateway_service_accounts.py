"""`jwt_auth` accepts the service account tokens of a real API server, whose discovery needs a token and a CA."""

import json

import httpx
import pytest

from edge.server.jwks_refresh import jwt_filters
from tests.edge.kit.in_process_gateway import edge
from tests.kit.backends import backend
from tests.kit.eventually import soon

pytestmark = pytest.mark.apiserver


@pytest.mark.parametrize(
    ("left_out", "failure"),
    [(None, None), ("token_file", "HTTP 403"), ("ca_path", "CERTIFICATE_VERIFY_FAILED")],
)
async def test_a_namespace_is_a_tenant(control_plane, tmp_path, caplog, left_out, failure):
    def token(*flags):
        return control_plane.run("kubectl", "create", "token", "default", *flags).strip()

    cluster = json.loads(control_plane.kubeconfig.read_text())["clusters"][0]["cluster"]
    (tmp_path / "token").write_text(own := token())
    auth = {
        "filter": "jwt_auth",
        "issuer": "https://kubernetes.default.svc",
        "discovery_url": f"{cluster['server']}/.well-known/openid-configuration",
        "ca_path": cluster["certificate-authority"],
        "token_file": "token",
        "audiences": ["praxis"],
        "tenant_claim": ["kubernetes.io", "namespace"],
        "tenant_prefix": "k8s:",
    }
    auth.pop(left_out, None)
    filters = [
        auth,
        {"filter": "json_body_field", "field": "model", "header": "X-Model"},
        {"filter": "model_authorization", "tenants": {"k8s:default": ["m"]}},
        {"filter": "router", "routes": [{"path_prefix": "/", "cluster": "models"}]},
        {"filter": "load_balancer"},
    ]
    async with backend() as models, httpx.AsyncClient(trust_env=False) as client:
        config = {
            "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
            "filter_chains": [{"name": "main", "filters": filters}],
            "clusters": [{"name": "models", "endpoints": [f"127.0.0.1:{models.port}"]}],
        }
        credentials = token("--audience=praxis"), own
        async with edge(tmp_path, json.dumps(config), follow=True) as gateway:
            (running,) = jwt_filters(gateway.server.config)
            keys = running.issuers[0].keys
            await soon(lambda: keys.jwks or keys.has_failed, "the first fetch")
            responses = [
                await client.post(
                    gateway.url(), json={"model": "m"}, headers={"authorization": f"Bearer {each}"}
                )
                for each in credentials
            ]
            assert [each.status_code for each in responses] == ([503, 503] if failure else [200, 401])
            assert gateway.process.metrics.jwt_refusals.value("wrong_audience") == (0 if failure else 1)
    logged = "".join(record.reason for record in caplog.records if record.name == "edge.jwt")
    assert failure in logged if failure else not logged
    assert own not in logged
