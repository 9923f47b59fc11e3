"""Which tokens name which tenant. No issuer runs."""

import time

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from edge.config.jwt import IssuerOptions
from edge.filters.jwt_auth.keys import SigningKeys
from edge.filters.jwt_auth.tokens import Accepted, Issuer, TokenVerifier

ISSUER = "https://login.example.com"
SIGNER, STRANGER = [ec.generate_private_key(ec.SECP256R1()) for _ in range(2)]
KEY, OTHER_KEY = [
    jwt.algorithms.ECAlgorithm.to_jwk(each.public_key(), as_dict=True) | {"kid": "a"}
    for each in (SIGNER, STRANGER)
]
EXPIRY = int(time.time()) + 86_400
VERIFIED = {"required_claims": [{"claim": ["email", "verified"], "any_of": [True]}]}
BY_EMAIL = {"tenant_claim": "email"}
ANY_ADDRESS = {"required_claims": [{"claim": "email_verified", "any_of": [True, False]}]}
GROUPS = {"tenant_map": [{"value": "ml", "tenant": "research"}, {"value": "all", "tenant": "staff"}]}


def verify(*, jwks=(KEY,), kid="a", header=None, key_age_s=0.0, late_s=-60.0, settings=None, **claims):
    keys = SigningKeys()
    keys.jwks, keys.fetched_at = tuple(jwks), 100.0
    options = IssuerOptions.model_validate({"issuer": ISSUER, "audiences": ["gateway"], **(settings or {})})
    claims = {"iss": ISSUER, "aud": "gateway", "exp": EXPIRY, "sub": "alice"} | claims
    present = {name: value for name, value in claims.items() if value is not None}
    token = jwt.encode(
        present, jwt.Key.load(SIGNER, "ES256"), "ES256", header or ({"kid": kid} if kid else None)
    )
    verifier = TokenVerifier([Issuer(options, keys, None, {})])
    return verifier.verify(token.encode(), 100 + key_age_s, EXPIRY + late_s)


@pytest.mark.parametrize(
    ("given", "tenant_or_reason"),
    [
        ({}, "alice"),
        ({"settings": BY_EMAIL, "email": "a@b.c"}, "a@b.c"),
        ({"settings": BY_EMAIL, "email": "a@b.c", "email_verified": True}, "a@b.c"),
        ({"settings": BY_EMAIL, "email": "a@b.c", "email_verified": False}, "EMAIL_UNVERIFIED"),
        ({"settings": BY_EMAIL, "email": "a@b.c", "email_verified": "false"}, "EMAIL_UNVERIFIED"),
        ({"settings": BY_EMAIL | ANY_ADDRESS, "email": "a@b.c", "email_verified": False}, "a@b.c"),
        ({"settings": BY_EMAIL | ANY_ADDRESS, "email": "a@b.c", "email_verified": "false"}, "a@b.c"),
        ({"settings": BY_EMAIL | ANY_ADDRESS, "email": "a@b.c"}, "a@b.c"),
        ({"settings": {"required_claims": [{"claim": "email_verified", "any_of": [True]}]}}, "CLAIM_NOT_MET"),
        ({"email_verified": False}, "alice"),
        ({"iss": "https://other.example.com"}, "UNKNOWN_ISSUER"),
        ({"aud": "other"}, "WRONG_AUDIENCE"),
        ({"aud": None}, "WRONG_AUDIENCE"),
        ({"exp": None}, "NO_EXPIRY"),
        ({"nbf": EXPIRY}, "NOT_YET_VALID"),
        ({"late_s": 29.0}, "alice"),
        ({"late_s": 30.0}, "EXPIRED"),
        ({"late_s": 31.0}, "EXPIRED"),
        ({"key_age_s": 86_399.0}, "alice"),
        ({"key_age_s": 86_400.0}, "KEYS_UNAVAILABLE"),
        ({"key_age_s": 86_401.0}, "KEYS_UNAVAILABLE"),
        ({"settings": {"algorithms": ["RS256"]}}, "ALGORITHM_NOT_ALLOWED"),
        ({"header": {"crit": ["x"], "x": 1}}, "MALFORMED"),
        ({"kid": "b"}, "UNKNOWN_KEY"),
        ({"jwks": [OTHER_KEY]}, "BAD_SIGNATURE"),
        ({"jwks": [KEY | {"alg": "RS256"}, KEY | {"alg": "A128KW"}]}, "UNUSABLE_KEY"),
        ({"jwks": [KEY | {"x": ""}, KEY | {"alg": "ES256"}]}, "alice"),
        ({"jwks": [*[OTHER_KEY] * 7, KEY], "kid": None}, "alice"),
        ({"jwks": [*[OTHER_KEY] * 8, KEY], "kid": None}, "UNKNOWN_KEY"),
        ({"settings": VERIFIED, "email": {"verified": True}}, "alice"),
        ({"settings": VERIFIED, "email": {"verified": 1}}, "CLAIM_NOT_MET"),
        ({"settings": VERIFIED, "email": "verified"}, "CLAIM_NOT_MET"),
        ({"sub": None}, "TENANT_MISSING"),
        ({"sub": "two words"}, "TENANT_INVALID"),
        ({"settings": {"tenant_prefix": "sso:"}}, "sso:alice"),
        ({"settings": {"tenant_claim": "groups"}, "groups": ["all", "ml"]}, "TENANT_AMBIGUOUS"),
        ({"settings": {"tenant_claim": "groups"} | GROUPS, "groups": ["all", {}, "ml"]}, "research"),
        ({"settings": GROUPS}, "TENANT_NOT_MAPPED"),
    ],
)
def test_the_verdict_on_a_token(given, tenant_or_reason):
    verdict = verify(**given)
    if isinstance(verdict, Accepted):
        assert (verdict.tenant, verdict.expires_at) == (tenant_or_reason, EXPIRY + 30)
    else:
        assert verdict.reason.name == tenant_or_reason


def test_text_that_is_no_token_is_malformed():
    assert TokenVerifier([]).verify(b"a.b.c", 0.0, 0.0).reason.name == "MALFORMED"
