"""Sign and verify service account tokens (ES256 JWTs).

Expiry and the existence of the account are checked in `authn`.
"""

import hashlib
import json
from typing import Any

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.algorithms import ECAlgorithm
from jwt.utils import base64url_encode

from forge.embedded.api.machinery.values import Json
from praxis_frozen import Frozen

ISSUER = "https://kubernetes.default.svc.cluster.local"
ALGORITHM = "ES256"


class TokenClaims(Frozen):
    """JWT claims. `expires_at` is in Unix seconds; `bound` is the bound object's kind, name and UID."""

    namespace: str
    account: str
    uid: str
    audiences: tuple[str, ...]
    expires_at: int
    identifier: str
    bound: tuple[str, str, str] | None = None


class TokenSigner:
    """Sign and verify service account tokens (JWTs) with the cluster's signing key."""

    def __init__(self, key: ec.EllipticCurvePrivateKey) -> None:
        self._private = jwt.Key.load(key, ALGORITHM)
        self._public = jwt.Key.load(key.public_key(), ALGORITHM)
        self._jwk = ECAlgorithm.to_jwk(key.public_key(), as_dict=True)
        der = key.public_key().public_bytes(
            serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
        )
        self.key_id = base64url_encode(hashlib.sha256(der).digest()).decode()

    def sign(self, claims: TokenClaims, issued_at: int) -> str:
        header = {"kid": self.key_id, "typ": None}
        return jwt.encode(_payload(claims, issued_at), self._private, ALGORITHM, header)

    def read(self, token: str) -> TokenClaims | None:
        """Return the claims if the signature is valid, otherwise None. Does not check expiry."""
        try:
            return _claims(json.loads(jwt.PyJWS().decode(token, self._public, [ALGORITHM])))
        except jwt.InvalidTokenError, ValueError:
            return None

    def key_set(self) -> Json:
        """Return the public key as a JSON Web Key Set."""
        return {"keys": [{"use": "sig", "kid": self.key_id, "alg": ALGORITHM, **self._jwk}]}


def _payload(claims: TokenClaims, issued_at: int) -> Json:
    inner: Json = {"namespace": claims.namespace}
    if claims.bound is not None:
        kind, name, uid = claims.bound
        inner[kind.lower()] = {"name": name, "uid": uid}
    inner["serviceaccount"] = {"name": claims.account, "uid": claims.uid}
    return {
        "aud": list(claims.audiences),
        "exp": claims.expires_at,
        "iat": issued_at,
        "iss": ISSUER,
        "jti": claims.identifier,
        "kubernetes.io": inner,
        "nbf": issued_at,
        "sub": f"system:serviceaccount:{claims.namespace}:{claims.account}",
    }


def _claims(payload: Any) -> TokenClaims | None:
    inner = payload.get("kubernetes.io")
    bound = None
    for kind in ("pod", "secret", "node"):
        if kind in inner:
            bound = (kind.capitalize(), inner[kind]["name"], inner[kind]["uid"])
    account = inner["serviceaccount"]
    return TokenClaims(
        inner["namespace"], account["name"], account["uid"], tuple(payload["aud"]), payload["exp"],
        payload["jti"], bound,
    )  # fmt: skip
