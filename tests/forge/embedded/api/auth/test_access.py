"""RBAC, service account tokens and their error messages."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from forge.embedded.api import status
from forge.embedded.api.auth.rbac import AccessRequest, allows
from forge.embedded.api.cluster import ANONYMOUS, User
from tests.forge.embedded.in_process_api import MAPS, InProcessApi
from tests.forge.kit.embedded_cluster import APPLY, MERGE, config_map

pytestmark = pytest.mark.slow

BOT = User("system:serviceaccount:default:bot", ("system:serviceaccounts", "system:authenticated"))
RBAC = "/apis/rbac.authorization.k8s.io/v1"


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[InProcessApi]:
    made = InProcessApi(tmp_path / "store")
    made.settle()
    yield made
    made.journal.close()


def grant(machine: InProcessApi, *rules: dict[str, Any], cluster: bool = False) -> None:
    place = RBAC if cluster else f"{RBAC}/namespaces/default"
    kind = "ClusterRole" if cluster else "Role"
    machine.made(f"{place}/{kind.lower()}s", {"metadata": {"name": "r"}, "rules": list(rules)})
    subject = {"kind": "ServiceAccount", "name": "bot", "namespace": "default"}
    body = {"metadata": {"name": "b"}, "subjects": [subject], "roleRef": {"kind": kind, "name": "r"}}
    machine.made(f"{place}/{kind.lower()}bindings", body)


def rule(verbs: str, resources: str, **more: Any) -> dict[str, Any]:
    return {"verbs": verbs.split(), "apiGroups": [""], "resources": resources.split(), **more}


@pytest.mark.parametrize(
    ("held", "asked", "expected"),
    [
        pytest.param(
            rule("get", "pods"), AccessRequest("get", "", "pods"), True, id="the verb and the resource"
        ),
        pytest.param(rule("get", "pods"), AccessRequest("list", "", "pods"), False, id="another verb"),
        pytest.param(rule("get", "pods"), AccessRequest("get", "apps", "pods"), False, id="another group"),
        pytest.param(rule("*", "*"), AccessRequest("delete", "", "pods/log"), True, id="everything"),
        pytest.param(
            rule("get", "pods"), AccessRequest("get", "", "pods/log"), False, id="a subresource is apart"
        ),
        pytest.param(
            rule("get", "*/log"), AccessRequest("get", "", "pods/log"), True, id="a subresource of anything"
        ),
        pytest.param(
            rule("get", "pods", resourceNames=["a"]),
            AccessRequest("get", "", "pods", name="a"),
            True,
            id="a name",
        ),
        pytest.param(
            rule("get", "pods", resourceNames=["a"]),
            AccessRequest("get", "", "pods", name="b"),
            False,
            id="another name",
        ),
        pytest.param(
            rule("get", "pods", resourceNames=["a"]), AccessRequest("get", "", "pods"), False, id="no name"
        ),
        pytest.param(
            {"verbs": ["get"], "nonResourceURLs": ["/api/*"]},
            AccessRequest("get", path="/api/v1"),
            True,
            id="a path",
        ),
        pytest.param(
            {"verbs": ["get"], "nonResourceURLs": ["/api"]},
            AccessRequest("get", path="/api/v1"),
            False,
            id="below a path",
        ),
    ],
)
def test_rules(held: dict[str, Any], asked: AccessRequest, expected: bool) -> None:
    assert allows(held, asked) == expected


def test_a_role_applies_only_in_its_namespace(machine: InProcessApi) -> None:
    grant(machine, rule("get list", "configmaps"))
    assert machine.call("GET", MAPS, user=BOT)[0] == 200
    code, refused = machine.call("GET", "/api/v1/configmaps", user=BOT)
    who = 'User "system:serviceaccount:default:bot"'
    said = f'configmaps is forbidden: {who} cannot list resource "configmaps" in API group "" at the cluster scope'
    assert (code, refused["message"]) == (403, said)


def test_revoking_a_permission_takes_effect_immediately(machine: InProcessApi) -> None:
    grant(machine, rule("list", "configmaps"), cluster=True)
    assert machine.call("GET", "/api/v1/configmaps", user=BOT)[0] == 200
    machine.call("DELETE", f"{RBAC}/clusterrolebindings/b")
    assert machine.call("GET", "/api/v1/configmaps", user=BOT)[0] == 403


def test_forbidden_takes_precedence_over_unknown_resource(machine: InProcessApi) -> None:
    assert machine.call("GET", "/api/v1/namespaces/default/frobs", user=BOT)[0] == 403
    assert machine.call("GET", "/api/v1/namespaces/default/frobs")[0] == 404


def test_users_cannot_grant_permissions_they_lack(machine: InProcessApi) -> None:
    grant(machine, {"verbs": ["create"], "apiGroups": ["rbac.authorization.k8s.io"], "resources": ["roles"]})
    body = {"metadata": {"name": "more"}, "rules": [rule("*", "secrets")]}
    code, refused = machine.call("POST", f"{RBAC}/namespaces/default/roles", body, user=BOT)
    assert code == 403
    assert "attempting to grant RBAC permissions not currently held" in refused["message"]


@pytest.mark.parametrize("path", ["/healthz", "/version", "/readyz"])
def test_public_endpoints_allow_anonymous_access(machine: InProcessApi, path: str) -> None:
    assert machine.ask("GET", path, user=ANONYMOUS).code == 200  # type: ignore[union-attr]


def token(machine: InProcessApi, **spec: Any) -> str:
    path = "/api/v1/namespaces/default/serviceaccounts"
    machine.call("POST", path, {"metadata": {"name": "bot"}})
    return str(machine.made(f"{path}/bot/token", {"spec": spec})["status"]["token"])


def bearer(machine: InProcessApi, value: str) -> str:
    try:
        return machine.service.user(None, {"Authorization": f"Bearer {value}"}, [], "/").name
    except status.ApiError as error:
        return f"{error.code} {error.message}"


def test_a_token_authenticates_its_account_until_it_expires(machine: InProcessApi) -> None:
    given = token(machine, expirationSeconds=600)
    assert bearer(machine, given) == "system:serviceaccount:default:bot"
    machine.pass_time(601)
    assert bearer(machine, given) == "401 Unauthorized"


def test_a_token_for_another_audience_is_rejected(machine: InProcessApi) -> None:
    assert bearer(machine, token(machine, audiences=["vault"])) == "401 Unauthorized"


def test_deleting_an_account_invalidates_its_tokens(machine: InProcessApi) -> None:
    given = token(machine)
    machine.call("DELETE", "/api/v1/namespaces/default/serviceaccounts/bot")
    machine.call("POST", "/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "bot"}})
    assert bearer(machine, given) == "401 Unauthorized"


@pytest.mark.parametrize("change", [lambda t: t[:-4] + "AAAA", lambda t: t.split(".")[0], lambda _: "x.y.z"])
def test_a_forged_token_is_refused(machine: InProcessApi, change: Any) -> None:
    assert bearer(machine, change(token(machine))) == "401 Unauthorized"


WEB = "system:serviceaccount:default:web"


def impersonated(machine: InProcessApi, name: str, *groups: str) -> User | str:
    """Return the user that the bot becomes, or the message of the refusal."""
    try:
        return machine.service.user(BOT, {"Impersonate-User": name}, list(groups), "/")
    except status.ApiError as error:
        return f"{error.code} {error.message}"


def test_impersonating_an_account_is_authorized_by_its_name_and_namespace(machine: InProcessApi) -> None:
    grant(machine, rule("impersonate", "serviceaccounts", resourceNames=["web"]))
    groups = ("system:serviceaccounts", "system:serviceaccounts:default", "system:authenticated")
    assert impersonated(machine, WEB) == User(WEB, groups)
    assert str(impersonated(machine, "system:serviceaccount:default:db")).startswith("403")
    assert impersonated(machine, "system:serviceaccount:kube-system:web") == (
        f'403 serviceaccounts "web" is forbidden: User "{BOT.name}" cannot impersonate resource '
        '"serviceaccounts" in API group "" in the namespace "kube-system"'
    )


def test_a_role_in_a_namespace_cannot_allow_impersonating_users_or_groups(machine: InProcessApi) -> None:
    grant(machine, rule("impersonate", "serviceaccounts users groups"))
    assert str(impersonated(machine, "web")).startswith('403 users "web"')
    assert str(impersonated(machine, WEB, "system:masters")).startswith('403 groups "system:masters"')


def test_impersonated_groups_replace_those_of_the_account(machine: InProcessApi) -> None:
    grant(machine, rule("impersonate", "serviceaccounts groups"), cluster=True)
    assert impersonated(machine, WEB, "team") == User(WEB, ("team", "system:authenticated"))


def test_the_right_to_impersonate_users_does_not_cover_accounts(machine: InProcessApi) -> None:
    grant(machine, rule("impersonate", "users"), cluster=True)
    assert impersonated(machine, "alice") == User("alice", ("system:authenticated",))
    assert str(impersonated(machine, WEB)).startswith('403 serviceaccounts "web"')


@pytest.mark.parametrize("rest", ["default", "default:", ":web", "default:web:x", "default:Web", "a.b:web"])
def test_a_malformed_account_name_is_a_user_without_the_groups_of_accounts(
    machine: InProcessApi, rest: str
) -> None:
    grant(machine, rule("impersonate", "users"), cluster=True)
    name = f"system:serviceaccount:{rest}"
    assert impersonated(machine, name) == User(name, ("system:authenticated",))


def test_a_review_includes_the_reason(machine: InProcessApi) -> None:
    grant(machine, rule("get", "configmaps"))
    machine.made(MAPS, config_map("a"))
    asked = {"resourceAttributes": {"namespace": "default", "verb": "get", "resource": "configmaps"}}
    path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
    answered = machine.call("POST", path, {"spec": asked}, user=BOT)[1]["status"]
    said = 'RBAC: allowed by RoleBinding "b/default" of Role "r" to ServiceAccount "bot/default"'
    assert answered == {"allowed": True, "reason": said}


@pytest.mark.parametrize(
    ("method", "patch_type", "name"),
    [("PUT", "", "r"), ("PATCH", MERGE, "r"), ("PATCH", APPLY, "r"), ("PATCH", APPLY, "new")],
)
def test_escalation_is_rejected_before_the_write(machine, method, patch_type, name):
    held = {
        "verbs": ["create", "update", "patch"],
        "apiGroups": ["rbac.authorization.k8s.io"],
        "resources": ["roles"],
    }
    grant(machine, held)
    query = {"fieldManager": "bot"} | ({"force": "true"} if patch_type == APPLY else {})

    def write(*rules):
        role = {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "Role",
            "metadata": {"name": name},
            "rules": rules,
        }
        path = f"{RBAC}/namespaces/default/roles/{name}"
        return machine.call(method, path, role, user=BOT, query=query, patch_type=patch_type)[0]

    version = machine.cluster.store.version
    assert write(held, rule("get", "secrets")) == 403
    assert machine.cluster.store.version == version
    assert write(held) == (201 if name == "new" else 200)


@pytest.mark.parametrize(("method", "verb"), [("PATCH", "patch"), ("PUT", "update")])
@pytest.mark.parametrize(
    ("more", "exists", "expected"), [("", False, 403), ("create", False, 201), ("", True, 200)]
)
def test_a_write_that_creates_an_object_needs_create(machine, method, verb, more, exists, expected):
    grant(machine, rule(f"{verb} {more}", "endpoints", resourceNames=["a"]))
    path = "/api/v1/namespaces/default/endpoints"
    body = {"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "a"}}
    if exists:
        machine.made(path, body)
    code, _ = machine.call(
        method, f"{path}/a", body, user=BOT, query={"fieldManager": "bot"}, patch_type=APPLY
    )
    assert code == expected
    assert machine.there(f"{path}/a") == (expected != 403)


AGGREGATION = {"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}}
EVERYTHING = [
    {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]},
    {"verbs": ["*"], "nonResourceURLs": ["*"]},
]


def rbac_rule(verbs: str) -> dict[str, Any]:
    return rule(verbs, "*", apiGroups=["rbac.authorization.k8s.io"])


@pytest.mark.parametrize(
    ("held", "allowed"),
    [
        pytest.param([rbac_rule("create patch")], False, id="writing roles is not enough"),
        pytest.param([rbac_rule("create patch escalate")], True, id="escalate"),
        pytest.param(EVERYTHING, True, id="every permission"),
    ],
)
def test_setting_or_removing_an_aggregation_rule_needs_every_permission(machine, held, allowed):
    grant(machine, *held, cluster=True)
    roles = f"{RBAC}/clusterroles"
    machine.made(roles, {"metadata": {"name": "old"}} | AGGREGATION)
    created, _ = machine.call("POST", roles, {"metadata": {"name": "new"}} | AGGREGATION, user=BOT)
    removed, _ = machine.call("PATCH", f"{roles}/old", {"aggregationRule": None}, user=BOT)
    assert (created, removed) == ((201, 200) if allowed else (403, 403))
    assert machine.call("POST", roles, {"metadata": {"name": "plain"}}, user=BOT)[0] == 201


@pytest.mark.parametrize("kind", ["Role", "ClusterRole"])
@pytest.mark.parametrize(
    ("verbs", "role", "expected"),
    [("create", "missing", 404), ("create bind", "missing", 201), ("create", "empty", 201)],
)
def test_binding_a_missing_role_needs_bind(machine, kind, verbs, role, expected):
    grant(machine, rbac_rule(verbs))
    machine.made(f"{RBAC}/clusterroles", {"metadata": {"name": "empty"}})
    machine.made(f"{RBAC}/namespaces/default/roles", {"metadata": {"name": "empty"}})
    body = {"metadata": {"name": "new"}, "roleRef": {"kind": kind, "name": role}}
    assert machine.call("POST", f"{RBAC}/namespaces/default/rolebindings", body, user=BOT)[0] == expected


def test_only_finalizers_and_owners_can_change_on_a_binding_whose_role_is_gone(machine):
    grant(machine, rbac_rule("patch"))
    path = f"{RBAC}/namespaces/default/rolebindings"
    metadata = {"name": "held", "finalizers": ["lab.test/hold"]}
    machine.made(path, {"metadata": metadata, "roleRef": {"kind": "Role", "name": "gone"}})
    assert machine.call("PATCH", f"{path}/held", {"metadata": {"finalizers": None}}, user=BOT)[0] == 200
    assert (
        machine.call("PATCH", f"{path}/held", {"subjects": [{"kind": "User", "name": "a"}]}, user=BOT)[0]
        == 404
    )
