"""Access reviews, token reviews and token requests. None of them is stored."""

from datetime import timedelta
from typing import Any

from forge.embedded.api import status
from forge.embedded.api.auth.authn import TokenAuthenticator
from forge.embedded.api.auth.rbac import AccessDecision, AccessRequest, Authorizer
from forge.embedded.api.auth.tokens import ISSUER, TokenClaims, TokenSigner
from forge.embedded.api.cluster import Cluster, User
from forge.embedded.api.machinery.values import Json, ObjectKey, dig
from forge.embedded.api.schema.model import Cause
from praxis_frozen import Frozen

_DEFAULT_LIFETIME_S = 3600
_MIN_LIFETIME_S = 600


class AuthServices(Frozen):
    """The cluster's RBAC authorizer, and the authenticator and signer of service account tokens."""

    authorizer: Authorizer
    reader: TokenAuthenticator
    signer: TokenSigner


def evaluate(cluster: Cluster, auth: AuthServices, user: User, kind: str, document: Json) -> Json:
    """Answer an access, rules, token or identity review, and return it with `status` filled in.

    Raises 422.
    """
    document.setdefault("metadata", {}).setdefault("creationTimestamp", None)
    if kind == "SelfSubjectReview":
        document["metadata"]["creationTimestamp"] = cluster.now()
    if kind == "TokenReview":
        return document | {"status": _token_review(auth.reader, document)}
    if kind == "SelfSubjectReview":
        return document | {"status": {"userInfo": user_info(user)}}
    if kind == "SelfSubjectRulesReview":
        return document | {"spec": {}, "status": _rules_review(auth.authorizer, user, document)}
    subject = user if kind == "SelfSubjectAccessReview" else _subject(document)
    decision = _access(auth.authorizer, subject, document)
    found: Json = {"allowed": decision.allowed}
    if decision.reason:
        found["reason"] = decision.reason
    return document | {"status": found}


def user_info(user: User) -> Json:
    info: Json = {"username": user.name}
    if user.uid:
        info["uid"] = user.uid
    if user.groups:
        info["groups"] = list(user.groups)
    if user.extra:
        info["extra"] = {key: list(values) for key, values in user.extra}
    return info


def _subject(document: Json) -> User:
    spec = document.get("spec") or {}
    return User(spec.get("user", ""), tuple(spec.get("groups") or ()), spec.get("uid", ""))


def _access(authorizer: Authorizer, user: User, document: Json) -> AccessDecision:
    spec = document.get("spec") or {}
    resource, path = spec.get("resourceAttributes"), spec.get("nonResourceAttributes")
    _check(resource, path)
    if resource is None:
        path = path or {}
        return authorizer.decide(user, AccessRequest(path.get("verb", ""), path=path.get("path", "")))
    name = resource.get("resource", "")
    if resource.get("subresource"):
        name = f"{name}/{resource['subresource']}"
    access = AccessRequest(
        resource.get("verb", ""), resource.get("group", ""), name, resource.get("namespace", ""),
        resource.get("name", ""),
    )  # fmt: skip
    return authorizer.decide(user, access)


def _check(resource: Any, path: Any) -> None:
    if resource is None and path is None:
        why = "exactly one of nonResourceAttributes or resourceAttributes must be specified"
        cause = Cause("spec.resourceAttributes", "FieldValueInvalid", f'Invalid value: "null": {why}')
    elif resource is not None and path is not None:
        rendered = f"Path:{status.quote(path.get('path', ''))}, Verb:{status.quote(path.get('verb', ''))}"
        value = f"authorization.NonResourceAttributes{{{rendered}}}"
        why = f"Invalid value: {value}: cannot be specified in combination with resourceAttributes"
        cause = Cause("spec.nonResourceAttributes", "FieldValueInvalid", why)
    else:
        return
    raise status.invalid("authorization.k8s.io", "", "", [cause])


def _rules_review(authorizer: Authorizer, user: User, document: Json) -> Json:
    rules = authorizer.rules(user, dig(document, "spec", "namespace") or "")
    plain = [
        {"verbs": r["verbs"], "nonResourceURLs": r["nonResourceURLs"]}
        for r in rules
        if r.get("nonResourceURLs")
    ]
    named = ("verbs", "apiGroups", "resources", "resourceNames")
    found = [{k: r[k] for k in named if r.get(k)} for r in rules if r.get("resources")]
    return {"resourceRules": found, "nonResourceRules": plain, "incomplete": False}


def _token_review(reader: TokenAuthenticator, document: Json) -> Json:
    spec = document.get("spec") or {}
    audiences = tuple(spec.get("audiences") or (ISSUER,))
    token = spec.get("token", "")
    user = reader.user(token, audiences)
    claims = reader.claims(token)
    if user is None or claims is None:
        return {"user": {}, "error": "invalid bearer token"}
    shared = [a for a in audiences if a in claims.audiences]
    return {"authenticated": True, "user": user_info(user), "audiences": shared}


def request_token(cluster: Cluster, signer: TokenSigner, namespace: str, name: str, document: Json) -> Json:
    """Answer a TokenRequest with a new token for the ServiceAccount *name*.

    Raises 404 if the account or the object to bind the token to is missing, 409 if that object has another
    UID, and 422 for an invalid request.
    """
    account = cluster.store.get(ObjectKey("serviceaccounts", namespace, name))
    if account is None:
        raise status.not_found("", "serviceaccounts", name)
    spec = document.get("spec") or {}
    lifetime_s = spec.get("expirationSeconds") or _DEFAULT_LIFETIME_S
    if lifetime_s < _MIN_LIFETIME_S:
        cause = status.field_invalid(
            "spec.expirationSeconds", lifetime_s, "may not specify a duration less than 10 minutes"
        )
        raise status.invalid("authentication.k8s.io", "TokenRequest", "", [cause])
    bound = _bound_object(cluster, namespace, spec.get("boundObjectRef"))
    audiences = list(spec.get("audiences") or [ISSUER])
    now = cluster.clock()
    expires = now + timedelta(seconds=lifetime_s)
    uid = account.object["metadata"]["uid"]
    claims = TokenClaims(
        namespace, name, uid, tuple(audiences), int(expires.timestamp()), cluster.uid(), bound
    )
    return {
        "kind": "TokenRequest",
        "apiVersion": "authentication.k8s.io/v1",
        "metadata": {"name": name, "namespace": namespace, "creationTimestamp": cluster.now()},
        "spec": {
            "audiences": audiences,
            "expirationSeconds": lifetime_s,
            "boundObjectRef": spec.get("boundObjectRef"),
        },
        "status": {
            "token": signer.sign(claims, int(now.timestamp())),
            "expirationTimestamp": expires.strftime("%Y-%m-%dT%H:%M:%SZ"),
        },
    }


def _bound_object(cluster: Cluster, namespace: str, ref: Json | None) -> tuple[str, str, str] | None:
    if not ref:
        return None
    kind, name = ref.get("kind", ""), ref.get("name", "")
    plural = {"Pod": "pods", "Secret": "secrets", "Node": "nodes"}.get(kind)
    if plural is None:
        cause = status.field_invalid("spec.boundObjectRef.kind", kind, "cannot bind a token to this kind")
        raise status.invalid("authentication.k8s.io", "TokenRequest", "", [cause])
    found = cluster.store.get(ObjectKey(plural, "" if kind == "Node" else namespace, name))
    if found is None:
        raise status.not_found("", plural, name)
    uid = str(found.object["metadata"]["uid"])
    if ref.get("uid") and ref["uid"] != uid:
        why = f"the UID in the bound object reference ({ref['uid']}) does not match the UID in record. "
        raise status.conflict("", plural, name, why + "The object might have been deleted and then recreated")
    return kind, name, uid
