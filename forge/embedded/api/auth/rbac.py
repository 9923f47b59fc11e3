"""RBAC authorization and privilege escalation checks.

Bindings are indexed by subject. The index is rebuilt after any RBAC object changes.
"""

from collections.abc import Iterator

from forge.embedded.api import status
from forge.embedded.api.cluster import User
from forge.embedded.api.machinery.values import Event, Json, ObjectKey, dig
from forge.embedded.api.storage.store import ObjectStore
from praxis_frozen import Frozen

_GROUP = "rbac.authorization.k8s.io"
ROLES = f"roles.{_GROUP}"
CLUSTER_ROLES = f"clusterroles.{_GROUP}"
BINDINGS = f"rolebindings.{_GROUP}"
CLUSTER_BINDINGS = f"clusterrolebindings.{_GROUP}"
_WATCHED = {ROLES, CLUSTER_ROLES, BINDINGS, CLUSTER_BINDINGS}
_FULL_AUTHORITY: tuple[Json, ...] = (
    {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]},
    {"verbs": ["*"], "nonResourceURLs": ["*"]},
)


class AccessRequest(Frozen):
    """The action to authorize: a non-resource `path`, or a `resource` such as `pods/log`."""

    verb: str
    group: str = ""
    resource: str = ""
    namespace: str = ""
    name: str = ""
    path: str = ""


class AccessDecision(Frozen):
    """An authorization result. `reason` names the binding that allowed the request."""

    allowed: bool
    reason: str = ""


class _Grant(Frozen):
    """One subject of one binding. `namespace` is empty for a ClusterRoleBinding."""

    binding: str
    namespace: str
    role: str
    role_kind: str
    subject: str
    rules: tuple[Json, ...]


class Authorizer:
    """Authorize requests against the current roles and bindings in the store."""

    def __init__(self, store: ObjectStore) -> None:
        self._store = store
        self._grants: dict[str, list[_Grant]] | None = None
        store.subscribe(self._on_event)

    def _on_event(self, event: Event) -> None:
        if event.record.key.resource in _WATCHED:
            self._grants = None

    def decide(self, user: User, access: AccessRequest) -> AccessDecision:
        """Decide whether a role bound to *user* allows the action.

        Members of system:masters may do anything.
        """
        if user.is_admin:
            return AccessDecision(allowed=True)
        for grant in self.grants(user, access.namespace):
            if any(allows(rule, access) for rule in grant.rules):
                return AccessDecision(allowed=True, reason=_reason(grant))
        return AccessDecision(allowed=False)

    def rules(self, user: User, namespace: str) -> list[Json]:
        """List the rules that apply to *user* in *namespace*, cluster-wide rules first."""
        if user.is_admin:
            return list(_FULL_AUTHORITY)
        return [rule for grant in self.grants(user, namespace) for rule in grant.rules]

    def grants(self, user: User, namespace: str) -> Iterator[_Grant]:
        if self._grants is None:
            self._grants = self._index()
        subjects = [f"User:{user.name}", *(f"Group:{g}" for g in user.groups)]
        found = [g for s in subjects for g in self._grants.get(s, ())]
        yield from (g for g in found if not g.namespace)
        if namespace:
            yield from (g for g in found if g.namespace == namespace)

    def _index(self) -> dict[str, list[_Grant]]:
        index: dict[str, list[_Grant]] = {}
        for resource in (CLUSTER_BINDINGS, BINDINGS):
            # Reverse name order matches the order recorded from kube-apiserver's cache.
            for record in reversed(self._store.records(resource)):
                self._add(index, record.object, record.key)
        return index

    def _add(self, index: dict[str, list[_Grant]], binding: Json, key: ObjectKey) -> None:
        ref = binding.get("roleRef") or {}
        rules = tuple(self.role_rules(ref, key.namespace) or ())
        for subject in binding.get("subjects") or []:
            name, message = _subject(subject, key.namespace)
            grant = _Grant(key.name, key.namespace, ref.get("name", ""), ref.get("kind", ""), message, rules)
            index.setdefault(name, []).append(grant)

    def role_rules(self, ref: Json, namespace: str) -> list[Json] | None:
        """Return the rules of the role that a binding's roleRef *ref* names, or None if it is missing."""
        name = ref.get("name", "")
        key = (
            ObjectKey(ROLES, namespace, name)
            if ref.get("kind") == "Role"
            else ObjectKey(CLUSTER_ROLES, "", name)
        )
        found = self._store.get(key)
        return list(dig(found.object, "rules") or []) if found else None


def _subject(subject: Json, namespace: str) -> tuple[str, str]:
    """Return the lookup key of an RBAC binding's subject, such as `User:bob`, and its text in messages.

    *namespace* is the default for a ServiceAccount subject that has none.
    """
    kind, name = subject.get("kind", ""), subject.get("name", "")
    if kind == "ServiceAccount":
        location = subject.get("namespace") or namespace
        return f"User:system:serviceaccount:{location}:{name}", f'ServiceAccount "{name}/{location}"'
    return f"{kind}:{name}", f'{kind} "{name}"'


def _reason(grant: _Grant) -> str:
    binding = f'RoleBinding "{grant.binding}/{grant.namespace}"' if grant.namespace else ""
    binding = binding or f'ClusterRoleBinding "{grant.binding}"'
    return f'RBAC: allowed by {binding} of {grant.role_kind} "{grant.role}" to {grant.subject}'


def allows(rule: Json, access: AccessRequest) -> bool:
    """Return whether a policy rule allows the action."""
    verbs = rule.get("verbs") or []
    if access.verb not in verbs and "*" not in verbs:
        return False
    if access.path:
        return any(_path_matches(p, access.path) for p in rule.get("nonResourceURLs") or [])
    groups = rule.get("apiGroups") or []
    if access.group not in groups and "*" not in groups:
        return False
    if not _resource_matches(rule.get("resources") or [], access.resource):
        return False
    named = rule.get("resourceNames") or []
    return not named or access.name in named


def _path_matches(pattern: str, path: str) -> bool:
    if pattern == "*":
        return True
    return path.startswith(pattern[:-1]) if pattern.endswith("*") else path == pattern


def _resource_matches(resources: list[str], access: str) -> bool:
    if "*" in resources or access in resources:
        return True
    _, slash, sub = access.partition("/")
    return bool(slash) and f"*/{sub}" in resources


def forbidden_error(user: User, access: AccessRequest) -> status.ApiError:
    """Build the 403 for a denied request."""
    if access.path:
        return status.forbidden_path(user.name, access.verb, access.path)
    location = f'in the namespace "{access.namespace}"' if access.namespace else "at the cluster scope"
    why = (
        f"User {status.quote(user.name)} cannot {access.verb} resource {status.quote(access.resource)} "
        f"in API group {status.quote(access.group)} {location}"
    )
    return status.forbidden(access.group, access.resource.split("/")[0], access.name, why)


def covers(rules: list[Json], wanted: Json) -> bool:
    """Return whether *rules* together grant everything that the rule *wanted* grants."""
    for verb in wanted.get("verbs") or []:
        for path in wanted.get("nonResourceURLs") or []:
            if not any(allows(r, AccessRequest(verb, path=path)) for r in rules):
                return False
        for group in wanted.get("apiGroups") or []:
            for resource in wanted.get("resources") or []:
                for name in wanted.get("resourceNames") or [""]:
                    access = AccessRequest(verb, group, resource, name=name)
                    if not any(allows(r, access) for r in rules):
                        return False
    return True


def check_escalation(
    authorizer: Authorizer, user: User, target: str, document: Json, old: Json | None
) -> None:
    """Raise 403 if a role or binding would grant permissions that *user* lacks.

    A user with the `escalate` verb on the role, or the `bind` verb on a binding's role, may grant anything.
    *target* is the storage name of the resource being written, such as `roles.rbac.authorization.k8s.io`.
    Non-RBAC resources always pass, as do changes to only the finalizers or owners of the stored *old*. Raises
    404 if a user without `bind` refers to a role that does not exist, because its permissions cannot be
    checked.
    """
    if user.is_admin or target not in _WATCHED:
        return
    if old is not None and _without_gc_fields(document) == _without_gc_fields(old):
        return
    namespace = document["metadata"].get("namespace", "")
    plural = target.split(".", maxsplit=1)[0]
    if target in (ROLES, CLUSTER_ROLES):
        wanted, right, named = document.get("rules") or [], "escalate", document["metadata"].get("name", "")
    else:
        ref = document.get("roleRef") or {}
        wanted, right, named = authorizer.role_rules(ref, namespace), "bind", ref.get("name", "")
        plural_asked = "roles" if ref.get("kind") == "Role" else "clusterroles"
        if authorizer.decide(user, AccessRequest(right, _GROUP, plural_asked, namespace, named)).allowed:
            return
        if wanted is None:
            raise status.not_found(_GROUP, plural_asked, named)
    if (
        right == "escalate"
        and authorizer.decide(user, AccessRequest(right, _GROUP, plural, namespace, named)).allowed
    ):
        return
    current = authorizer.rules(user, namespace)
    lacking = [rule for rule in wanted if not covers(current, rule)]
    if lacking:
        groups = " ".join(status.quote(g) for g in user.groups)
        rendered = "\n".join(_go_rule(rule) for rule in lacking)
        why = (
            f"user {status.quote(user.name)} (groups=[{groups}]) is attempting to grant RBAC permissions "
            f"not currently held:\n{rendered}"
        )
        raise status.forbidden(_GROUP, plural, document["metadata"].get("name", ""), why)
    # An aggregation rule can collect the rules of any ClusterRole.
    aggregates = any(dig(role, "aggregationRule", "clusterRoleSelectors") for role in (document, old))
    if aggregates and not all(covers(current, rule) for rule in _FULL_AUTHORITY):
        why = "must have cluster-admin privileges to use the aggregationRule"
        raise status.forbidden(_GROUP, plural, named, why)


def _without_gc_fields(document: Json) -> Json:
    """Return an object without the metadata that garbage collection changes."""
    ignored = ("finalizers", "ownerReferences", "managedFields")
    return document | {"metadata": {k: v for k, v in document["metadata"].items() if k not in ignored}}


def _go_rule(rule: Json) -> str:
    names = (
        ("apiGroups", "APIGroups"), ("resources", "Resources"), ("resourceNames", "ResourceNames"),
        ("nonResourceURLs", "NonResourceURLs"), ("verbs", "Verbs"),
    )  # fmt: skip
    parts = [
        f"{message}:[{' '.join(status.quote(v) for v in rule[field])}]"
        for field, message in names
        if rule.get(field)
    ]
    return "{" + ", ".join(parts) + "}"
