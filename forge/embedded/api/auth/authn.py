"""Authentication by client certificate or bearer token, and impersonation.

An invalid token is rejected even on paths that allow anonymous access. If a request has a client certificate,
its token is ignored.
"""

import hashlib
from collections.abc import Mapping
from typing import Any

from forge.embedded.api import status
from forge.embedded.api.auth.rbac import AccessRequest, Authorizer, forbidden_error
from forge.embedded.api.auth.tokens import ISSUER, TokenClaims, TokenSigner
from forge.embedded.api.cluster import ANONYMOUS, Cluster, User
from forge.embedded.api.machinery import names
from forge.embedded.api.machinery.values import ObjectKey, dig

CREDENTIAL = "authentication.kubernetes.io/credential-id"
_PLURALS = {"Pod": "pods", "Secret": "secrets"}


def user_from_certificate(subject: Any, der: bytes) -> User:
    """Map a verified client certificate to a user: CN is the name and each O is a group."""
    parts = [pair for group in subject for pair in group]
    name = next((value for field, value in parts if field == "commonName"), "")
    groups = tuple(value for field, value in parts if field == "organizationName")
    digest = hashlib.sha256(der).hexdigest()
    extra = ((CREDENTIAL, (f"X509SHA256={digest}",)),)
    return User(name, (*groups, "system:authenticated"), extra=extra)


class TokenAuthenticator:
    """Authenticate service account tokens that have not expired and whose account still exists.

    A token that is bound to a Pod or Secret also needs that object to exist. A bound Node is not checked.
    """

    def __init__(self, cluster: Cluster, signer: TokenSigner) -> None:
        self._cluster = cluster
        self._signer = signer
        self._claims: dict[str, TokenClaims] = {}

    def user(self, token: str, audiences: tuple[str, ...] = (ISSUER,)) -> User | None:
        """Return the token's user, or None unless the token is valid for one of *audiences*."""
        claims = self.claims(token)
        if claims is None or not set(claims.audiences) & set(audiences):
            return None
        account = f"system:serviceaccount:{claims.namespace}:{claims.account}"
        groups = (
            "system:serviceaccounts",
            f"system:serviceaccounts:{claims.namespace}",
            "system:authenticated",
        )
        extra: list[tuple[str, tuple[str, ...]]] = [(CREDENTIAL, (f"JTI={claims.identifier}",))]
        if claims.bound is not None and claims.bound[0] == "Pod":
            extra.append(("authentication.kubernetes.io/pod-name", (claims.bound[1],)))
            extra.append(("authentication.kubernetes.io/pod-uid", (claims.bound[2],)))
        return User(account, groups, claims.uid, tuple(extra))

    def claims(self, token: str) -> TokenClaims | None:
        """Return a token's claims, or None if it is forged, expired, or its account, Pod or Secret is gone.

        The audience is not checked here. Only the result of the signature check is cached.
        """
        claims = self._claims.get(token)
        if claims is None:
            claims = self._signer.read(token)
            if claims is None:
                return None
            if len(self._claims) > 1000:
                self._claims.clear()
            self._claims[token] = claims
        return claims if self._is_valid(claims) else None

    def _is_valid(self, claims: TokenClaims) -> bool:
        if claims.expires_at <= self._cluster.clock().timestamp():
            return False
        if self._uid("serviceaccounts", claims.namespace, claims.account) != claims.uid:
            return False
        if claims.bound is None or claims.bound[0] not in _PLURALS:
            return True
        kind, name, uid = claims.bound
        return self._uid(_PLURALS[kind], claims.namespace, name) == uid

    def _uid(self, resource: str, namespace: str, name: str) -> str:
        found = self._cluster.store.get(ObjectKey(resource, namespace, name))
        return str(dig(found.object, "metadata", "uid")) if found else ""


def authenticate(reader: TokenAuthenticator, certificate_user: User | None, authorization: str) -> User:
    """Return a request's user: the certificate's, else the bearer token's, else the anonymous user.

    Raises 401 if a bearer token is used and is invalid.
    """
    if certificate_user is not None:
        return certificate_user
    scheme, _, token = authorization.partition(" ")
    token = token.strip()
    if scheme.lower() != "bearer" or not token:
        return ANONYMOUS
    user = reader.user(token)
    if user is None:
        raise status.unauthorized()
    return user


def impersonate(
    authorizer: Authorizer, user: User, headers: Mapping[str, str], groups: list[str], path: str
) -> User:
    """Return the user that the Impersonate-User header asks for, or *user* if it is not set.

    *groups* holds the Impersonate-Group values. Raises 403 if *user* may not impersonate, and 500 if groups
    are given without a user.
    """
    name = headers.get("Impersonate-User", "")
    if not name:
        if groups:
            rendered = " ".join(f"{{Group  {g}    }}" for g in groups)
            message = (
                f'Internal Server Error: "{path}": requested [{rendered}] without impersonating a user\n'
            )
            raise status.ApiError(500, "", message, text=True)
        return user
    given = list(groups)
    account = _service_account(name)
    if account is None:
        _authorize_impersonation(authorizer, user, "users", name)
    else:
        namespace, account_name = account
        _authorize_impersonation(authorizer, user, "serviceaccounts", account_name, namespace)
        given = given or ["system:serviceaccounts", f"system:serviceaccounts:{namespace}"]
    for group in groups:
        _authorize_impersonation(authorizer, user, "groups", group)
    if name != ANONYMOUS.name and "system:authenticated" not in given:
        given.append("system:authenticated")
    return User(name, tuple(given))


def _service_account(username: str) -> tuple[str, str] | None:
    """Return the namespace and name in a service account's user name, or None for any other user.

    As in Kubernetes, a name with an invalid namespace or account name belongs to an ordinary user.
    """
    match username.split(":"):
        case ["system", "serviceaccount", namespace, name]:
            errors = names.label(namespace) + names.subdomain(name)
            return None if errors else (namespace, name)
        case _:
            return None


def _authorize_impersonation(
    authorizer: Authorizer, user: User, resource: str, name: str, namespace: str = ""
) -> None:
    opts = AccessRequest("impersonate", "", resource, namespace=namespace, name=name)
    if not authorizer.decide(user, opts).allowed:
        raise forbidden_error(user, opts)
