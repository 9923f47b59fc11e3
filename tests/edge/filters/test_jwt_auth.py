"""`jwt_auth` on a running gateway, with an OIDC issuer and a backend on loopback."""

import asyncio
import json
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
from edge.telemetry.jwt_refusals import JwtRefusal
from tests.edge.kit import raw_http
from tests.edge.kit.exchanges import exchange, request
from tests.edge.kit.in_process_gateway import built, edge, write
from tests.edge.kit.two_hops import response
from tests.kit.backends import backend
from tests.kit.eventually import soon
from tests.kit.ports import dead_port

pytestmark = pytest.mark.slow

KEYS = {"RS256": rsa.generate_private_key(65537, 2048), "ES256": ec.generate_private_key(ec.SECP256R1())}
DISCOVERY = "/.well-known/openid-configuration"
ENTRY = "{issuer: URL, audiences: [a]}"
API_KEYS = f"- {{filter: api_key_auth, keys: [{{tenant: acme, sha256: {sha256(b'api-key').hexdigest()}}}]}}"


def config(issuer, options="", after="", port=1):
    """*options* may replace the issuer's settings, and then name the test's server as URL."""
    usual = f'issuer: "{issuer}", audiences: [praxis], tenant_claim: org, '
    options = options.replace("URL", issuer) if options.startswith("issuer") else usual + options
    return f"""
        listeners: [{{name: main, address: "127.0.0.1:0", filter_chains: [main]}}]
        clusters: [{{name: backend, endpoints: ["127.0.0.1:{port}"]}}]
        filter_chains:
          - name: main
            filters:
              - {{filter: jwt_auth, {options}}}
              {after}
              - filter: access_log
              - {{filter: json_body_field, field: model, header: X-Model}}
              - {{filter: model_authorization, tenants: {{acme: [m], "b:acme": [m]}}}}
              - {{filter: router, routes: [{{path_prefix: /, cluster: backend}}]}}
              - filter: load_balancer
    """


def put(file, document):
    file.with_suffix(".new").write_text(json.dumps(document))
    file.with_suffix(".new").replace(file)


def key_set(algorithm):
    public = jwt.get_algorithm_by_name(algorithm).to_jwk(KEYS[algorithm].public_key(), as_dict=True)
    return {"keys": [{**public, "kid": algorithm}]}


@pytest.fixture
def gateway(tmp_path, monkeypatch):
    monkeypatch.setattr(keys, "RETRY_S", 0.05)
    monkeypatch.setattr(keys, "_WAIT_S", 60)
    monkeypatch.setattr(jwks_refresh, "_TICK_S", 0.01)

    @asynccontextmanager
    async def start(options="", after="", has_keys=True):
        pages, fetches, answering = {"/keys": key_set("RS256")}, [], asyncio.Event()
        if has_keys:
            answering.set()

        async def respond(request):
            await request.read()
            page = pages.get(request.path, dict(request.headers))
            if request.method == "GET":
                fetches.append((request.path, request.headers.get("authorization")))
                await answering.wait()
            return web.json_response(page)

        async with test_utils.RawTestServer(respond) as server, httpx.AsyncClient(trust_env=False) as client:
            issuer = f"http://127.0.0.1:{server.port}"
            pages[DISCOVERY] = {"issuer": issuer, "jwks_uri": f"{issuer}/keys"}

            def token(algorithm="RS256", kid=None, header=None, **changes):
                claims = {"iss": issuer, "aud": "praxis", "exp": time.time() + 600, "org": "acme", **changes}
                claims = {name: value for name, value in claims.items() if value is not None}
                key = {**KEYS, "RS512": KEYS["RS256"], "HS256": "k" * 32}.get(algorithm)
                return jwt.encode(
                    claims,
                    None if key is None else jwt.Key.load(key, algorithm),
                    algorithm,
                    {"kid": kid or algorithm} if header is None else header,
                )

            async def status(credential):
                headers = (
                    {"Authorization": f"Bearer {credential}", "X-Copy": credential} if credential else {}
                )
                response = await client.post(running.url(), json={"model": "m"}, headers=headers)
                assert not credential or credential not in response.text
                return response.status_code

            async def outcome(credential):
                """The status, or the reason that the access log and the metric agree on."""
                counter = running.process.metrics.jwt_refusals
                before = {reason: counter.value(reason) for reason in JwtRefusal}
                found, line = await status(credential), running.lines[-1].decode()
                assert not any(part in line for part in credential.split(".") if len(part) > 8)
                reason = json.loads(line).get("auth_error")
                moved = [each for each in JwtRefusal if counter.value(each) != before[each]]
                assert moved == ([reason] if reason else [])
                assert not reason or found == (503 if reason == "keys_unavailable" else 401)
                return reason or found

            async with edge(tmp_path, config(issuer, options, after, server.port), follow=True) as running:
                (auth,) = jwks_refresh.jwt_filters(running.server.config)
                await soon(lambda: auth.has_keys() == has_keys, "the first keys")
                yield SimpleNamespace(
                    token=token,
                    status=status,
                    outcome=outcome,
                    pages=pages,
                    fetches=fetches,
                    answering=answering,
                    auth=auth,
                    keys=auth.issuers[0].keys,
                    edge=running,
                )
                answering.set()

    return start


@pytest.mark.parametrize("api_keys", [False, True])
async def test_each_refusal_has_its_reason(gateway, api_keys):
    async with gateway(*(("allow_api_keys: true", API_KEYS) if api_keys else ())) as lab:
        for changes, expected in [
            ({}, 200),
            ({"org": ["acme"]}, 200),
            ({"org": "other"}, 403),
            ({"iss": "x"}, "unknown_issuer"),
            ({"iss": None}, "unknown_issuer"),
            ({"aud": "x"}, "wrong_audience"),
            ({"aud": None}, "wrong_audience"),
            ({"exp": 1}, "expired"),
            ({"exp": None}, "no_expiry"),
            ({"exp": "soon"}, "malformed"),
            ({"exp": float("inf")}, "malformed"),
            ({"nbf": time.time() + 500}, "not_yet_valid"),
            ({"org": None}, "tenant_missing"),
            ({"org": "acme\n"}, "tenant_invalid"),
            ({"org": {"a": "acme"}}, "tenant_invalid"),
            ({"org": ["acme", "other"]}, "tenant_ambiguous"),
            ({"kid": "other"}, "unknown_key"),
            ({"header": {"kid": "RS256", "crit": ["x"], "x": 1}}, "malformed"),
            ({"algorithm": "ES256", "kid": "RS256"}, "unusable_key"),
            *(
                ({"algorithm": name, "kid": "RS256"}, "algorithm_not_allowed")
                for name in ("none", "HS256", "RS512")
            ),
        ]:
            assert await lab.outcome(lab.token(**changes)) == expected, changes
        resigned = f"{lab.token().rpartition('.')[0]}.{lab.token(org='other').rpartition('.')[2]}"
        assert await lab.outcome(resigned) == "bad_signature"
        assert json.loads(lab.edge.lines[-1])["issuer"] == lab.auth.options.issuer
        assert [await lab.outcome(each) for each in ("e30.e30.", "ee.ee.ee", "api-key", "wrong-key", "")] == [
            "unknown_issuer",
            "malformed",
            *((200, 401, 401) if api_keys else ("malformed", "malformed", "no_token")),
        ]


async def test_a_cached_token_expires(gateway):
    async with gateway() as lab:
        token = lab.token()
        assert await lab.status(token) == 200
        later = replace(lab.auth, wall=lambda: time.time() + 700)
        assert (
            later.on_head(exchange(request(fields={b"authorization": f"Bearer {token}".encode()}))).status
            == 401
        )


async def test_the_tenant_comes_from_a_nested_list_by_the_first_mapping(gateway):
    mapping = "[{value: Team A, tenant: acme}, {value: all, tenant: other}]"
    async with gateway(
        f"issuer: URL, audiences: [praxis], tenant_claim: [a.b, roles], tenant_map: {mapping}"
    ) as lab:
        for claim, expected in [
            ({"roles": ["all", {}, "Team A"]}, 200),
            ({"roles": "Team A"}, 200),
            ({"roles": ["all"]}, 403),
            ({"roles": ["acme"]}, "tenant_not_mapped"),
            ({"roles": []}, "tenant_missing"),
            (["roles"], "tenant_missing"),
        ]:
            assert await lab.outcome(lab.token(**{"a.b": claim})) == expected, claim


async def test_issuers_share_no_keys_tenants_or_outages(gateway, tmp_path):
    (tmp_path / "b.json").write_text(json.dumps(key_set("ES256")))
    usual = "audiences: [praxis], tenant_claim: org"
    issuers = f"""issuers: [{{issuer: URL, {usual}, tenant_prefix: "a:"}},
        {{issuer: b, jwks_file: b.json, {usual}, tenant_prefix: "b:"}},
        {{issuer: "http://127.0.0.1:{dead_port()}", {usual}, tenant_prefix: ""}}]""".replace("\n", "")
    async with gateway(issuers) as lab:
        assert await lab.outcome(lab.token()) == 403
        assert await lab.outcome(lab.token("ES256", iss="b")) == 200
        assert await lab.outcome(lab.token("RS256", iss="b")) == "unknown_key"
        assert await lab.outcome(lab.token(iss=lab.auth.issuers[2].options.issuer)) == "keys_unavailable"
        assert lab.edge.readiness.reasons() == ()


@pytest.mark.parametrize("header", [None, {}], ids=["with a key ID", "without"])
async def test_a_new_keys_first_token_passes_and_the_old_keys_cached_one_does_not(gateway, header):
    async with gateway() as lab:
        old, new = lab.token(header=header), lab.token("ES256", header=header)
        assert await lab.status(old) == 200
        lab.pages["/keys"] = key_set("ES256")
        assert (await lab.status(new), await lab.status(old)) == (200, 401)


async def test_a_token_that_comes_before_the_first_keys_waits_for_them(gateway):
    async with gateway("allow_api_keys: true", API_KEYS, has_keys=False) as lab:
        first = asyncio.ensure_future(lab.status(lab.token()))
        await soon(lambda: lab.keys.waiters, "it waits")
        lab.answering.set()
        assert await first == 200


async def test_a_key_published_during_a_fetch_gets_the_next_one(gateway):
    async with gateway() as lab:
        lab.answering.clear()
        forged = asyncio.ensure_future(lab.status(lab.token(kid="forged")))
        await soon(lambda: len(lab.fetches) == 3, "discovery")
        lab.answering.set()
        lab.answering.clear()
        await soon(lambda: len(lab.fetches) == 4, "the fetch of the old keys")
        lab.pages["/keys"] = key_set("ES256")
        new = asyncio.ensure_future(lab.status(lab.token("ES256")))
        await soon(lambda: len(lab.keys.waiters) == 2, "both wait")
        lab.answering.set()
        assert (await forged, await new) == (401, 200)


async def test_a_waiting_request_keeps_its_body_its_limits_and_its_successor(gateway):
    async with (
        gateway(after="- {filter: body_limit, max_bytes: 900000}") as lab,
        raw_http.client(lab.edge.port()) as client,
    ):
        lab.pages["/keys"] = key_set("ES256")
        auth = f"Authorization: Bearer {lab.token('ES256')}".encode()
        body = json.dumps({"model": "m", "pad": "x" * 800_000}).encode()
        await client.send(raw_http.post(body, b"/", auth) + raw_http.post(b'{"model":"x"}', b"/", auth))
        assert [(await client.reply()).status for _ in range(2)] == [200, 403]
        lab.pages["/keys"] = key_set("RS256")
        head = f"POST / HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {lab.token()}\r\nContent-Length: 900001\r\n\r\n"
        assert (await client.exchange(head.encode())).status == 413


async def test_unknown_keys_do_not_hammer_the_issuer_and_their_wait_is_bounded(gateway, monkeypatch):
    async with gateway() as lab:
        monkeypatch.setattr(keys, "RETRY_S", 300)
        monkeypatch.setattr(keys, "_WAIT_S", 0.05)
        before = len(lab.fetches)
        assert await asyncio.gather(*(lab.status(lab.token(kid=f"k{n}")) for n in range(10))) == [503] * 10
        monkeypatch.setattr(keys, "_WAIT_S", 300)
        monkeypatch.setattr(keys, "_MAX_WAITERS", 0)
        assert await lab.outcome(lab.token(kid="k")) == "keys_unavailable"
        assert await lab.outcome(lab.token(kid="k", exp=1)) == "expired"
        assert (len(lab.fetches), lab.keys.waiters) == (before, {})


async def test_a_key_file_is_followed(gateway, tmp_path):
    file = tmp_path / "keys.json"
    file.write_text(json.dumps(key_set("RS256")), encoding="utf-8-sig")
    async with gateway("jwks_file: keys.json") as lab:
        old, new = lab.token(), lab.token("ES256")
        assert await lab.status(old) == 200
        private = jwt.get_algorithm_by_name("ES256").to_jwk(KEYS["ES256"], as_dict=True)
        put(file, {"keys": [{**private, "kid": "ES256"}]})
        assert await lab.status(new) == 200
        put(file, {"keys": [{**private, "kid": "ES256", "key_ops": ["encrypt"]}]})
        await soon(
            lambda: not jwks_refresh.jwt_filters(lab.edge.server.config)[0].issuers[0].keys.jwks, "a reload"
        )
        assert (await lab.status(old), await lab.status(new), lab.fetches) == (401, 401, [])


async def test_the_discovery_token_is_read_again_and_stays_with_the_issuer(gateway, tmp_path):
    (tmp_path / "token").write_text("first\n")
    keys_page = response(200, body=json.dumps(key_set("ES256")).encode())
    async with gateway("token_file: token") as lab, backend(keys_page) as bucket:
        assert lab.fetches == [(DISCOVERY, "Bearer first"), ("/keys", "Bearer first")]
        (tmp_path / "new").write_text("second")
        (tmp_path / "new").replace(tmp_path / "token")
        lab.pages[DISCOVERY]["jwks_uri"] = f"http://127.0.0.1:{bucket.port}/keys"
        assert await lab.status(lab.token("ES256")) == 200
        assert lab.fetches[-1] == (DISCOVERY, "Bearer second")
        assert b"authorization" not in bucket.received[0].fields


@pytest.mark.parametrize(
    ("path", "page"),
    [
        ("/keys", "an error page"),
        ("/keys", {"keys": [], "pad": "x" * 2**20}),
        (DISCOVERY, {"issuer": "other"}),
    ],
)
async def test_keys_outlast_a_broken_issuer_until_they_expire(gateway, caplog, path, page):
    async with gateway() as lab:
        working, lab.pages[path] = lab.pages[path], page
        assert await lab.outcome(lab.token("ES256")) == "keys_unavailable"
        assert "cannot fetch signing keys" in caplog.text
        assert await lab.status(lab.token()) == 200
        lab.keys.fetched_at -= 86_400
        assert (await lab.status(lab.token()), lab.edge.readiness.reasons()) == (503, ("auth_missing",))
        lab.pages[path] = working
        await soon(lambda: not lab.edge.readiness.reasons(), "recovery")


@pytest.mark.parametrize(
    ("issuer", "options", "message"),
    [
        ("http://login.invalid", "", "https URL"),
        ("https://login.invalid", "algorithms: [HS256]", "RS256"),
        ("https://login.invalid", "allow_api_keys: true", "followed directly by api_key_auth"),
        ("https://login.invalid", "ca_path: praxis.yaml", "no PEM certificate"),
        ("https://login.invalid", "jwks_file: praxis.yaml", "expected a JWK Set, but line 2"),
        ("https://login.invalid", "jwks_file: a, jwks_url: 'https://login.invalid'", "only one of"),
        ("https://login.invalid", "token_file: praxis.yaml", "only the token"),
        ("https://login.invalid", "discovery_url: 'http://login.invalid'", "https URL"),
        ("https://login.invalid", "issuer: URL", "needs audiences"),
        ("https://login.invalid", f"issuer: URL, issuers: [{ENTRY}]", "exactly one of issuer, issuers"),
        ("https://login.invalid", f"issuers: [{ENTRY}], tenant_claim: org", "move tenant_claim"),
        ("https://login.invalid", f"issuers: [{ENTRY}, {ENTRY}]", "listed twice"),
        (
            "https://login.invalid",
            f"issuers: [{ENTRY}, {ENTRY.replace('URL', 'URL/b')}]",
            "give it a tenant_prefix",
        ),
        (
            "https://login.invalid",
            "issuers: [{issuer: a, audiences: [a], jwks_file: x}]",
            r"issuers\[0\].jwks_file",
        ),
    ],
)
def test_unsafe_settings_are_refused(tmp_path, issuer, options, message):
    with pytest.raises(ConfigRejected, match=message):
        built(write(tmp_path, config(issuer, options)))


async def test_a_token_must_meet_every_required_claim(gateway):
    required = (
        "required_claims: [{claim: [realm, roles], any_of: [llm, admin]}, {claim: verified, any_of: [true]}]"
    )
    async with gateway(required) as lab:
        for roles, verified, expected in [
            (["staff", "llm"], True, 200),
            ("admin", True, 200),
            (["staff"], True, "claim_not_met"),
            ("llm-not", True, "claim_not_met"),
            ({"llm": 1}, True, "claim_not_met"),
            (None, True, "claim_not_met"),
            (["llm"], 1, "claim_not_met"),
            (["llm"], None, "claim_not_met"),
        ]:
            assert await lab.outcome(lab.token(realm={"roles": roles}, verified=verified)) == expected
