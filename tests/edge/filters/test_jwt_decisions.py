"""Which requests `jwt_auth` admits, holds for a fetch of keys, or refuses. No issuer runs."""

import json
import time
from dataclasses import replace

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from edge.chain import recheck
from edge.filters.jwt_auth.filter import JwtAuth, read_token
from edge.filters.jwt_auth.keys import SigningKeys, read_key_set
from edge.filters.secret_reader import FilterConfigError, SecretReader
from tests.edge.kit.calls import SENT, WAITS, Call, chain_of
from tests.edge.kit.filter_bench import FilterHarness, status_of

SIGNER = ec.generate_private_key(ec.SECP256R1())
KEY = jwt.algorithms.ECAlgorithm.to_jwk(SIGNER.public_key(), as_dict=True) | {"kid": "a"}
ISSUER = {"issuer": "https://login.invalid", "audiences": ["gateway"]}
EXPIRY = int(time.time()) + 86_400
CLAIMS = {"iss": ISSUER["issuer"], "aud": "gateway", "exp": EXPIRY, "sub": "alice"}
TOKEN = jwt.encode(CLAIMS, jwt.Key.load(SIGNER, "ES256"), "ES256", {"kid": "a"}).encode()
FOREIGN = jwt.encode(CLAIMS | {"iss": "other"}, jwt.Key.load(SIGNER, "ES256"), "ES256").encode()
BEARER = {b"authorization": b"Bearer " + TOKEN}
REFUSED = "401 unauthorized"
UNAVAILABLE = "503 auth_unavailable"


@pytest.fixture(scope="module")
def key_file(tmp_path_factory):
    file = tmp_path_factory.mktemp("issuer") / "jwks.json"
    file.write_text(json.dumps({"keys": [KEY]}))
    return str(file)


class Gateway:
    """The filter, 100 s before the token expires."""

    def __init__(self, key_file, **options):
        harness = FilterHarness()
        self.clock = harness.clock
        self.clock.at += EXPIRY - 100 - self.clock.wall()
        self.auth = harness.build(JwtAuth, **ISSUER, jwks_file=key_file, **options)
        self.keys = self.auth.issuers[0].keys

    def ask(self, fields=BEARER):
        return Call(chain_of(self.auth), self.clock, fields=fields, tenant=None)


def logged(call):
    return json.loads("{" + call.record()[1:] + "}")


@pytest.mark.parametrize(
    "fields",
    [
        BEARER | {b"x-api-key": b"another secret", b"x-copy": TOKEN, b"cookie": b"token=" + TOKEN},
        {b"authorization": b"bearer  " + TOKEN},
        {b"x-api-key": TOKEN},
    ],
)
def test_a_token_names_its_tenant_and_goes_no_further(key_file, fields):
    others = {b"accept": b"*/*", b"x-title": b"notes"}
    call = Gateway(key_file).ask(fields | others)
    assert (call.outcome, call.exchange.tenant, call.request.fields) == (SENT, "alice", others)


@pytest.mark.parametrize(
    ("fields", "reason", "may_be_api_key"),
    [
        ({}, "no_token", True),
        ({b"authorization": b"Digest " + TOKEN}, "no_token", True),
        ({b"authorization": b"Basic  " + TOKEN, b"x-api-key": TOKEN}, "no_token", True),
        ({b"authorization": b"Bearer sk-praxis-1"}, "malformed", True),
        ({b"x-api-key": FOREIGN}, "unknown_issuer", False),
        (
            {b"x-api-key": TOKEN.rpartition(b".")[0] + b"." + FOREIGN.rpartition(b".")[2]},
            "bad_signature",
            False,
        ),
    ],
)
def test_only_what_is_no_token_is_left_to_the_api_keys(key_file, fields, reason, may_be_api_key):
    alone, beside_keys = Gateway(key_file), Gateway(key_file, allow_api_keys=True)
    call = alone.ask(fields)
    assert (call.outcome, logged(call)["auth_error"]) == (REFUSED, reason)
    assert "required claim" not in call.json["error"]["message"]
    assert status_of(alone.auth.on_recheck(call.exchange)) == 401
    call = beside_keys.ask(fields)
    assert (call.outcome, call.exchange.tenant) == (SENT if may_be_api_key else REFUSED, None)
    assert beside_keys.auth.on_recheck(call.exchange) is None


@pytest.mark.parametrize(
    ("allows", "writes", "follower"), [(False, {"tenant"}, None), (True, set(), "api_key_auth")]
)
def test_a_chain_that_allows_api_keys_must_check_them_next(key_file, allows, writes, follower):
    auth = Gateway(key_file, allow_api_keys=allows).auth
    assert (auth.traits.security, auth.traits.writes, auth.followed_by) == (True, writes, follower)


def test_a_missing_claim_is_named_since_a_new_login_would_not_help(key_file):
    call = Gateway(key_file, required_claims=[{"claim": "groups", "any_of": ["ml"]}]).ask()
    assert "required claim" in call.json["error"]["message"]
    assert logged(call) == {"auth_error": "claim_not_met", "issuer": ISSUER["issuer"]}


@pytest.mark.parametrize(
    ("options", "later_s", "fetched", "status"),
    [
        pytest.param({}, 129, None, None, id="within the leeway of 30 s"),
        pytest.param({}, 130, None, 401, id="just expired"),
        pytest.param({}, 131, None, 401, id="expired"),
        pytest.param({}, 1, (KEY,), None, id="its key was fetched again"),
        pytest.param({}, 1, (KEY | {"alg": "RS256"},), 401, id="its key was replaced"),
        pytest.param({"refresh_secs": 30, "max_key_age_secs": 90}, 90, None, 503, id="its key is too old"),
    ],
)
def test_an_accepted_token_is_judged_again_later(key_file, options, later_s, fetched, status):
    gateway = Gateway(key_file, **options)
    queued = gateway.ask()
    gateway.clock.at += later_s
    gateway.keys.has_failed = fetched is None
    if fetched is not None:
        gateway.keys.jwks, gateway.keys.fetched_at = fetched, gateway.clock.at
    assert status_of(recheck(queued.exchange, chain_of(gateway.auth))) == status
    assert gateway.ask().exchange.status == status


@pytest.mark.parametrize(
    ("had_keys", "jwks", "is_current", "outcome"),
    [
        pytest.param(True, (KEY,), True, SENT, id="a new key"),
        pytest.param(False, (KEY,), True, SENT, id="the first keys"),
        pytest.param(True, (), True, REFUSED, id="an unknown key"),
        pytest.param(True, (), False, UNAVAILABLE, id="the fetch fails"),
        pytest.param(True, (), None, WAITS, id="the fetch began before the token came"),
    ],
)
async def test_a_token_without_its_key_waits_for_a_fetch(key_file, had_keys, jwks, is_current, outcome):
    gateway = Gateway(key_file)
    keys, fetches = gateway.keys, []
    keys.jwks, keys.wake = (), lambda: fetches.append("due")
    if not had_keys:
        keys.fetched_at = SigningKeys().fetched_at
    call = gateway.ask()
    assert (call.outcome, fetches) == (WAITS, ["due"])
    keys.jwks, keys.fetched_at = jwks, gateway.clock.at
    keys.release(*keys.waiters, is_current)
    assert call.outcome == outcome


async def test_the_number_of_waiting_tokens_is_bounded(key_file):
    gateway = Gateway(key_file)
    gateway.keys.jwks, gateway.keys.waiters = (), dict.fromkeys(range(1023))
    last, refused = gateway.ask(), gateway.ask()
    assert (last.outcome, refused.outcome, refused.headers["retry-after"]) == (WAITS, UNAVAILABLE, "5")


@pytest.mark.parametrize(
    ("states", "is_ready"),
    [("up", True), ("down", False), ("up down", True), ("up unasked", False), ("stale", True), ("stale unasked", False)],
)  # fmt: skip
def test_the_gateway_is_ready_once_all_issuers_were_asked_and_one_has_keys(key_file, states, is_ready):
    gateway = Gateway(key_file)
    gateway.clock.at = gateway.keys.fetched_at = 1.0  # the machine has just booted
    keys = {
        "up": gateway.keys,
        "stale": replace(gateway.keys, has_failed=True),
        "down": SigningKeys(has_failed=True),
        "unasked": SigningKeys(),
    }
    issuers = gateway.auth.issuers
    issuers[:] = [replace(issuers[0], keys=keys[state]) for state in states.split()]
    assert gateway.auth.has_keys() == is_ready


@pytest.mark.parametrize(
    ("state", "after_s"), [({}, 300), ({"has_failed": True}, 5), ({"waiters": {print: None}}, 5)]
)
def test_when_keys_are_fetched_again(state, after_s):
    keys = SigningKeys(tried_at=2.0, **state)
    assert [keys.is_due(300, 2 + after_s + step) for step in (-1, 0, 1)] == [False, True, True]
    assert SigningKeys().is_due(300, 0)
    assert not SigningKeys(is_fetching=True).is_due(300, 0)


@pytest.mark.parametrize(
    ("key", "kept"),
    [
        ({"kid": "a", "d": "private"}, [{"kid": "a"}]),
        ({"use": "sig", "key_ops": ["verify"]}, [{"use": "sig", "key_ops": ["verify"]}]),
        ({"use": "enc"}, []),
        ({"use": "tls"}, []),
        ({"key_ops": ["encrypt"]}, []),
        ({"key_ops": "verify"}, []),
        ("text", []),
    ],
)
def test_only_public_keys_for_signatures_are_read(key, kept):
    assert list(read_key_set(json.dumps({"keys": [key] * 100}).encode())) == kept * 100


@pytest.mark.parametrize(
    "text",
    [
        b"{",
        b"[]",
        b"{}",
        b"\xff",
        b'{"keys": {}}',
        pytest.param(b'{"keys": [%b0]}' % (b"0," * 100), id="101 keys"),
    ],
)
def test_what_is_no_key_set(text):
    with pytest.raises(ValueError, match="expected a JWK Set"):
        read_key_set(text)


def test_a_file_with_other_content_is_refused_at_its_option(tmp_path):
    file = tmp_path / "file"
    file.write_text("two\nlines\n")
    for option in ("jwks_file", "token_file", "ca_path"):
        issuer = ISSUER | {option: str(file)}
        for options, path in [(issuer, (option,)), ({"issuers": [issuer]}, ("issuers", 0, option))]:
            with pytest.raises(FilterConfigError) as refused:
                FilterHarness().build(JwtAuth, **options)
            assert refused.value.path == path
    file.write_text("token\n")
    assert read_token(str(file), SecretReader()) == "token"
