"""`jwt` in the short form, with an issuer and a model server on loopback."""

import json
import time
from contextlib import asynccontextmanager

import httpx
import jwt
import pytest
from aiohttp import test_utils, web

from edge.config.problems import ConfigRejected
from edge.keys.key_store import create_key
from edge.server.jwks_refresh import jwt_filters
from tests.edge.filters.test_jwt_auth import KEYS, key_set
from tests.edge.kit.in_process_gateway import built, edge, write
from tests.edge.test_upstream_settings import proxy
from tests.kit.certs import Authority, server_context

ISSUER = {"issuer": "https://login.invalid", "audiences": ["praxis"]}
MODELS = [{"name": "m", "servers": ["http://127.0.0.1:1"]}]


def token(user):
    claims = {"iss": ISSUER["issuer"], "aud": "praxis", "exp": time.time() + 600, "sub": user}
    return jwt.encode(claims, jwt.Key.load(KEYS["RS256"], "RS256"), "RS256", {"kid": "RS256"})


async def keys_or_echo(request):
    await request.read()
    return web.json_response(key_set("RS256") if request.path == "/keys" else dict(request.headers))


@asynccontextmanager
async def gateway(folder, jwt_options=(), **settings):
    """Yield a function that sends one request with these headers."""
    async with (
        test_utils.RawTestServer(keys_or_echo, host="127.0.0.2") as server,
        httpx.AsyncClient(trust_env=False, timeout=60) as client,
    ):
        url = f"http://127.0.0.2:{server.port}"
        source = jwt_options or {"jwks_url": f"{url}/keys", "allow_http": True}
        config = {
            "listen": "127.0.0.1:0",
            "jwt": ISSUER | source,
            "models": [{"name": "m", "servers": [url]}],
        }
        async with edge(folder, json.dumps(config | settings), follow=True) as running:
            address = f"http://127.0.0.1:{running.port()}/v1/messages"
            yield lambda headers: client.post(address, json={"model": "m"}, headers=headers)


async def test_people_are_admitted_and_limited_under_their_own_names(tmp_path):
    async with gateway(tmp_path, tokens_per_day={"default": None, "zoë@example.com": 0}) as send:
        assert (await send({})).status_code == 401
        for user, expected in [
            ("o'brien@example.com", 200),
            ("jürgen", 200),
            ("guest_example.com#EXT#@contoso.onmicrosoft.com", 200),
            ("zoë@example.com", 429),
            ("Zoë@Example.com", 429),
            ("a\u202eb", 401),
            ("\ud800", 401),
            ("*", 401),
            ("ü" * 65, 401),
        ]:
            sent = token(user)
            for headers in ({"authorization": f"Bearer {sent}"}, {"x-api-key": sent}):
                response = await send(headers)
                assert response.status_code == expected, ascii((user, list(headers), response.text))
                assert sent not in response.text


@pytest.mark.slow
@pytest.mark.parametrize(("answer", "expected"), [(200, 200), (407, 503)])
async def test_keys_are_fetched_through_a_proxy(tmp_path, answer, expected):
    authority = Authority(tmp_path)
    issuer = test_utils.RawTestServer(keys_or_echo)
    await issuer.start_server(ssl=server_context(authority.leaf()))
    async with issuer, proxy(answer) as between:
        options = {
            "jwks_url": f"https://localhost:{issuer.port}/keys",
            "ca_path": str(authority.path),
            "proxy": f"http://127.0.0.1:{between.port}",
        }
        async with gateway(tmp_path, options) as send:
            assert (await send({"x-api-key": token("ann")})).status_code == expected
    assert between.received[0].line.startswith(b"CONNECT localhost:")


async def test_keys_stay_valid_beside_tokens(tmp_path):
    key = create_key(tmp_path / "keys.json", "robot")
    async with gateway(tmp_path, keys_file="keys.json") as send:
        for sent, expected in [(key, 200), (token("ann"), 200), (f"{key}x", 401)]:
            assert (await send({"x-api-key": sent})).status_code == expected


def test_the_proxy_is_the_environments_by_default(tmp_path):
    (auth,) = jwt_filters(built(write(tmp_path, json.dumps({"jwt": ISSUER, "models": MODELS}))))
    assert auth.options.proxy == "environment"


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"jwt": None}, "jwt: needs a value"),
        ({"jwt": ISSUER, "allow_anonymous": True}, "cannot be combined"),
        ({"jwt": ISSUER | {"allow_api_keys": True}}, "jwt.allow_api_keys"),
        ({"jwt": ISSUER | {"required_claims": None}}, "jwt.required_claims"),
        ({"jwt": ISSUER | {"jwks_url": "http://keycloak.invalid/certs"}}, "set allow_http: true"),
        ({"jwt": ISSUER | {"jwks_file": "absent.json"}}, "jwt.jwks_file"),
    ],
)
def test_a_faulty_setting_is_refused(tmp_path, settings, message):
    with pytest.raises(ConfigRejected, match=message):
        built(write(tmp_path, json.dumps({"models": MODELS, **settings})))
