"""`jwt_auth` on a running gateway, with an OIDC issuer and a backend on loopback."""

from __future__ import annotations

import time
from contextlib import asynccontextmanager
from dataclasses import replace
from hashlib import sha256
from types import SimpleNamespace

import httpx
import jwt
import pytest
from aiohttp import test_utils, web
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from edge.config.problems import ConfigRejected
from edge.filters.jwt_auth import keys
from edge.server import jwks_refresh
from tests.kit.edges import built, edge, write
from tests.kit.eventually import eventually

KEYS = {"RS256": rsa.generate_private_key(65537, 2048), "ES256": ec.generate_private_key(ec.SECP256R1())}
API_KEYS = f"- {{filter: api_key_auth, keys: [{{tenant: acme, sha256: {sha256(b'api-key').hexdigest()}}}]}}"


def config(issuer, options="", after="", port=1):
    return f"""
        listeners: [{{name: main, address: "127.0.0.1:0", filter_chains: [main]}}]
        clusters: [{{name: backend, endpoints: ["127.0.0.1:{port}"]}}]
        filter_chains:
          - name: main
            filters:
              - {{filter: jwt_auth, issuer: "{issuer}", audiences: [praxis], tenant_claim: org, {options}}}
              {after}
              - {{filter: json_body_field, field: model, header: X-Model}}
              - {{filter: model_authorization, tenants: {{acme: [m]}}}}
              - {{filter: router, routes: [{{path_prefix: /, cluster: backend}}]}}
              - filter: load_balancer
    """


def key_set(algorithm):
    public = jwt.get_algorithm_by_name(algorithm).to_jwk(KEYS[algorithm].public_key(), as_dict=True)
    return {"keys": [{**public, "kid": algorithm}]}


@pytest.fixture
def gateway(tmp_path, monkeypatch):
    monkeypatch.setattr(keys, "RETRY_S", 0.05)
    monkeypatch.setattr(jwks_refresh, "_TICK_S", 0.01)

    @asynccontextmanager
    async def start(options="", after=""):
        pages = {"/keys": key_set("RS256")}

        async def respond(request):
            await request.read()
            return web.json_response(pages.get(request.path, dict(request.headers)))

        async with test_utils.RawTestServer(respond) as server, httpx.AsyncClient(trust_env=False) as client:
            issuer = f"http://127.0.0.1:{server.port}"
            pages["/.well-known/openid-configuration"] = {"issuer": issuer, "jwks_uri": f"{issuer}/keys"}

            def token(algorithm="RS256", kid=None, **changes):
                claims = {"iss": issuer, "aud": "praxis", "exp": time.time() + 600, "org": "acme", **changes}
                claims = {name: value for name, value in claims.items() if value is not None}
                key = {**KEYS, "RS512": KEYS["RS256"], "HS256": "k" * 32}.get(algorithm)
                return jwt.encode(claims, key, algorithm, {"kid": kid or algorithm})

            async def status(credential):
                headers = (
                    {"Authorization": f"Bearer {credential}", "X-Copy": credential} if credential else {}
                )
                response = await client.post(running.url(), json={"model": "m"}, headers=headers)
                assert not credential or credential not in response.text
                return response.status_code

            async with edge(tmp_path, config(issuer, options, after, server.port), follow=True) as running:
                (auth,) = jwks_refresh.jwt_filters(running.server.config)
                await eventually(auth.has_keys, "the first keys")
                yield SimpleNamespace(token=token, status=status, pages=pages, auth=auth, edge=running)

    return start


@pytest.mark.parametrize("api_keys", [False, True])
async def test_only_valid_credentials_pass(gateway, api_keys):
    async with gateway(*(("allow_api_keys: true", API_KEYS) if api_keys else ())) as lab:
        good = lab.token()
        assert await lab.status(good) == 200
        assert await lab.status(lab.token(org="other")) == 403
        assert await lab.status("api-key") == (200 if api_keys else 401)
        wrong = [
            {"iss": "x"},
            {"aud": "x"},
            {"exp": 1},
            {"nbf": time.time() + 500},
            {"org": ["acme"]},
            {"org": "acme\n"},
        ]
        wrong += [{name: None} for name in ("iss", "aud", "exp", "org")]
        wrong += [{"algorithm": name, "kid": "RS256"} for name in ("none", "HS256", "RS512", "ES256")]
        for changes in wrong:
            assert await lab.status(lab.token(**changes)) == 401, changes
        resigned = f"{good.rpartition('.')[0]}.{lab.token(org='other').rpartition('.')[2]}"
        for credential in (resigned, "e30.e30.", "ee.ee.ee", "wrong-key", ""):
            assert await lab.status(credential) == 401, credential
        later = replace(lab.auth, wall=lambda: time.time() + 700)
        assert later._tenant(good.encode()) is None  # although it is cached


async def test_an_unknown_key_id_triggers_rotation_and_revokes_cached_tokens(gateway):
    async with gateway() as lab:
        old, new = lab.token(), lab.token("ES256")
        assert await lab.status(old) == 200
        lab.pages["/keys"] = key_set("ES256")
        assert await lab.status(new) == 401
        await eventually(lambda: lab.auth.keys.jwks[0]["kid"] == "ES256", "the new key")
        assert (await lab.status(new), await lab.status(old)) == (200, 401)


@pytest.mark.parametrize(
    ("path", "page"),
    [
        ("/keys", "an error page"),
        ("/keys", {"keys": [], "pad": "x" * 2**20}),
        ("/.well-known/openid-configuration", {"issuer": "other"}),
    ],
)
async def test_keys_outlast_a_broken_issuer_until_they_expire(gateway, caplog, path, page):
    async with gateway() as lab:
        working, lab.pages[path] = lab.pages[path], page
        await lab.status(lab.token("ES256"))
        await eventually(lambda: "cannot fetch signing keys" in caplog.text, "a failed fetch")
        assert await lab.status(lab.token()) == 200
        lab.auth.keys.fetched_at -= 86_400
        assert (await lab.status(lab.token()), lab.edge.readiness.reasons()) == (503, ("auth_missing",))
        lab.pages[path] = working
        await eventually(lambda: not lab.edge.readiness.reasons(), "recovery")


@pytest.mark.parametrize(
    ("issuer", "options", "message"),
    [
        ("http://login.invalid", "", "https URL"),
        ("https://login.invalid", "algorithms: [HS256]", "RS256"),
        ("https://login.invalid", "allow_api_keys: true", "followed directly by api_key_auth"),
        ("https://login.invalid", "ca_path: praxis.yaml", "no PEM certificate"),
    ],
)
def test_unsafe_settings_are_refused(tmp_path, issuer, options, message):
    with pytest.raises(ConfigRejected, match=message):
        built(write(tmp_path, config(issuer, options)))
