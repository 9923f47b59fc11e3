"""Retries, cancellation and errors against a scripted API server."""

import json
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from kubernetes.client import ApiException
from urllib3.exceptions import ConnectTimeoutError, NewConnectionError, ProtocolError, ReadTimeoutError

from forge.errors import OperationFailed
from forge.host.clusters import owner_marker
from forge.host.clusters.api import ClusterApi
from forge.host.kube.client import KubernetesClient
from forge.host.kube.kubeconfig import KubeContext
from forge.host.kube.retry import ApiFailure, RetryBudget
from forge.host.kube.session import ApiSession
from forge.plan.objects import ObjectRef
from tests.forge.host.scripted_api import ScriptedApi, failure, scripted
from tests.forge.kit.kube_contract import OWNER, apply, delete, thing, widget_definition

pytestmark = pytest.mark.slow

NOTHING_THERE = failure(404, "not found", "NotFound")
WEBHOOK = 'Internal error occurred: failed calling webhook "v.metallb.io": connect: connection refused'


@contextmanager
def speaking(script: Any, token: str = "") -> Iterator[tuple[KubernetesClient, ScriptedApi]]:
    with scripted(script) as api, tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(KubeContext("east", {"server": api.url}, {"token": token}).text())
        kube = KubernetesClient(ApiSession("east", Path(file.name), ""))
        try:
            yield kube, api
        finally:
            kube.close()


def discovery(api_version: str, kind: str) -> dict[str, Any]:
    resource = {"name": f"{kind.lower()}s", "kind": kind, "namespaced": True}
    return {
        "/apis": {"groups": [{"versions": [{"groupVersion": api_version}]}]},
        f"/apis/{api_version}": {"kind": "APIResourceList", "resources": [resource]},
    }


def accepting(body: Any) -> tuple[int, Any]:
    return 200, {**body, "metadata": {**body["metadata"], "uid": "u1", "generation": 1}}


def sent(api: ScriptedApi) -> list[str]:
    """Return the mutating (non-GET) requests."""
    return [line for line in api.asked if not line.startswith("GET")]


def refusing(times: int, *refusal: Any) -> Any:
    """Build a script that rejects a number of requests, then accepts the rest."""
    left = [times]

    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        if method == "GET":
            return NOTHING_THERE
        left[0] -= 1
        return failure(*refusal) if left[0] >= 0 else accepting(body)

    return script


@pytest.mark.parametrize(
    ("times", "refusal"),
    [
        pytest.param(4, (500, WEBHOOK), id="webhook that comes up"),
        pytest.param(2, (429, "too many requests", "TooManyRequests"), id="too busy"),
        pytest.param(2, (503, "starting", "ServiceUnavailable"), id="starting"),
        pytest.param(2, (409, "the object has been modified", "Conflict"), id="somebody else wrote"),
        pytest.param(2, (403, "because it is being terminated", "Forbidden"), id="namespace on its way out"),
        pytest.param(2, (403, 'User "kubernetes-admin" cannot patch resource', "Forbidden"), id="restarted"),
    ],
)
def test_a_transient_rejection_is_retried(times: int, refusal: tuple[Any, ...]) -> None:
    with speaking(refusing(times, *refusal)) as (kube, api):
        (ref,) = apply(kube, thing("ConfigMap", "a"))
        assert (ref.uid, len(sent(api))) == ("u1", times + 1)


@pytest.mark.parametrize(
    ("refusal", "code"),
    [
        pytest.param((422, "data: Invalid value", "Invalid"), "FG0735", id="invalid"),
        pytest.param(
            (400, 'admission webhook "x" denied the request: no', "BadRequest"),
            "FG0735",
            id="denied by a webhook",
        ),
        pytest.param(
            (500, "failed to create typed patch object: .spec.x: field not declared in schema"),
            "FG0735",
            id="no such field",
        ),
        pytest.param((404, 'namespaces "x" not found', "NotFound"), "FG0735", id="no namespace"),
        pytest.param((401, "Unauthorized", "Unauthorized"), "FG0755", id="token expired"),
        pytest.param((403, 'User "x" cannot patch resource', "Forbidden"), "FG0755", id="not allowed"),
    ],
)
def test_a_permanent_rejection_is_reported_immediately(refusal: tuple[Any, ...], code: str) -> None:
    with speaking(refusing(1000, *refusal)) as (kube, api):
        with pytest.raises(OperationFailed) as caught:
            apply(kube, thing("ConfigMap", "a", "shop"), places=["cm.yaml, document 1"])
        assert (caught.value.code, caught.value.is_transient, len(sent(api))) == (code, False, 1)
        assert caught.value.why == refusal[1]
        assert "ConfigMap shop/a" in caught.value.what


def test_a_cancel_ends_the_waiting_for_a_webhook() -> None:
    cancel = threading.Event()

    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        if method == "GET":
            return NOTHING_THERE
        cancel.set()
        return failure(500, WEBHOOK)

    with (
        speaking(script) as (kube, _),
        pytest.raises(Exception, match="apply ConfigMap default/a in cluster east was stopped"),
    ):
        kube.apply([thing("ConfigMap", "a")], owner=OWNER, progress=lambda _: None, cancel=cancel)


def test_a_cancel_ends_a_request_that_is_not_answered() -> None:
    cancel, release = threading.Event(), threading.Event()

    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        if method == "GET":
            return NOTHING_THERE
        cancel.set()
        release.wait(60)
        return accepting(body)

    with speaking(script) as (kube, _):
        with pytest.raises(Exception, match="was stopped"):
            kube.apply([thing("ConfigMap", "a")], owner=OWNER, progress=lambda _: None, cancel=cancel)
        release.set()


def test_a_token_is_sent_but_never_appears_in_errors() -> None:
    with speaking(refusing(1000, 401, "Unauthorized"), token="s3cret") as (kube, api):
        with pytest.raises(OperationFailed) as caught:
            apply(kube, thing("ConfigMap", "a"))
        assert api.headers[0]["authorization"] == "Bearer s3cret"
        assert "s3cret" not in repr(vars(caught.value))


@pytest.mark.parametrize("said", [b"<html>", b"[]", b""])
def test_a_non_kubernetes_server_is_reported(said: bytes) -> None:
    with (
        speaking(lambda *_: (200, said)) as (kube, _),
        pytest.raises(OperationFailed, match="not a JSON object"),
    ):
        kube.get("v1", "ConfigMap", "default", "a")


def test_discovery_skips_a_group_that_is_down() -> None:
    answers = {
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {
            "kind": "APIGroupList",
            "groups": [
                {"name": "x.io", "versions": [{"groupVersion": "x.io/v1"}]},
                {"name": "down.io", "versions": [{"groupVersion": "down.io/v1"}]},
            ],
        },
        "/api/v1": {
            "kind": "APIResourceList",
            "resources": [
                {"name": "pods", "kind": "Pod", "namespaced": True},
                {"name": "pods/log", "kind": "Pod"},
            ],
        },
        "/apis/x.io/v1": {
            "kind": "APIResourceList",
            "resources": [{"name": "things", "kind": "Thing", "shortNames": ["th"], "namespaced": False}],
        },
        "/apis/x.io/v1/things/one": {"metadata": {"name": "one"}},
    }

    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        return (200, answers[path]) if path in answers else failure(503, "down", "ServiceUnavailable")

    with speaking(script) as (kube, _):
        assert kube.find("th/one", None) == (
            {"apiVersion": "x.io/v1", "kind": "Thing", "metadata": {"name": "one"}},
        )


def test_an_unserved_version_error_names_the_served_version() -> None:
    documents = discovery("x.io/v2", "Thing")

    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        return (200, documents[path]) if path in documents else NOTHING_THERE

    with speaking(script) as (kube, _), pytest.raises(OperationFailed) as caught:
        apply(kube, thing("Thing", "one", api_version="x.io/v1"))
    assert caught.value.hint == "the cluster serves it as x.io/v2: change the apiVersion"


def test_a_list_is_read_page_by_page() -> None:
    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        more = "continue=next" not in path
        name = "a" if more else "b"
        return 200, {
            "metadata": {"continue": "next" if more else ""},
            "items": [{"metadata": {"name": name}}],
        }

    with speaking(script) as (kube, _):
        assert [one["metadata"]["name"] for one in kube.find("cm", "shop")] == ["a", "b"]


def test_an_expired_watch_relists() -> None:
    versions = iter(range(10, 1000))
    gone = json.dumps({"type": "ERROR", "object": {"code": 410, "reason": "Expired"}}).encode() + b"\n"

    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        if "watch=true" in path.lower():
            return 200, gone
        return 200, {"metadata": {"name": "a", "resourceVersion": str(next(versions))}}

    with speaking(script) as (kube, _):
        cancel = threading.Event()
        seen = kube.watch("v1", "ConfigMap", "shop", "a", cancel=cancel, timeout_s=60)
        assert [(next(seen) or {})["metadata"]["resourceVersion"] for _ in range(3)] == ["10", "11", "12"]
        cancel.set()


def test_a_blocked_deletion_waits_until_cancelled() -> None:
    cancel = threading.Event()
    asked = []

    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        asked.append(method)
        if len(asked) > 4:
            cancel.set()
        return 200, {"metadata": {"name": "a", "uid": "u1", "finalizers": ["x.io/held"]}}

    with (
        speaking(script) as (kube, _),
        pytest.raises(Exception, match="delete ConfigMap shop/a in cluster east was stopped"),
    ):
        kube.delete([ObjectRef("v1", "ConfigMap", "shop", "a")], cancel=cancel)


@pytest.mark.parametrize(
    ("status", "reason", "message", "passes"),
    [
        (500, "InternalError", WEBHOOK, True),
        (409, "Conflict", "Precondition failed: UID", False),
        (404, "NotFound", "x", False),
        (403, "Forbidden", 'pods "a" is forbidden: serviceaccount "default" not found', True),
        (403, "Forbidden", 'pods "a" is forbidden: serviceaccount "mistyped" not found', False),
        (504, "", "x", True),
        (422, "Invalid", "x", False),
    ],
)
def test_transient_error_classification(status: int, reason: str, message: str, passes: bool) -> None:
    assert ApiFailure(status, message, reason).is_transient is passes


def test_the_retry_budget_ends_on_timeout_or_cancel() -> None:
    assert RetryBudget(0.0).back_off(1) is False
    cancelled = threading.Event()
    cancelled.set()
    assert RetryBudget(60.0, cancelled).back_off(1) is False


KUBECONFIG = """
current-context: a
contexts: [{name: a, context: {cluster: c, user: u}}, {name: b, context: {cluster: c, user: program}}]
clusters: [{name: c, cluster: {server: "https://127.0.0.1:6443"}}]
users: [{name: u, user: {token: t}}, {name: program, user: {exec: {command: aws}}}]
"""


@pytest.mark.parametrize(
    ("text", "context", "why"),
    [
        pytest.param("{", "a", "invalid YAML", id="no YAML"),
        pytest.param("- a", "a", "is not a kubeconfig", id="a list"),
        pytest.param(KUBECONFIG, "z", "no context 'z'", id="no such context"),
        pytest.param(
            KUBECONFIG.replace("exec", "auth-provider"),
            "b",
            "no longer supports auth-provider",
            id="an old auth provider",
        ),
        pytest.param(
            KUBECONFIG.replace("token: t", "token: 't t'"),
            "a",
            "invalid characters",
            id="a token with a blank",
        ),
        pytest.param(KUBECONFIG.replace("https:", "ftp:"), "a", "not an HTTP or HTTPS URL", id="no address"),
        pytest.param(
            KUBECONFIG.replace("server:", "certificate-authority-data: '***', server:"),
            "a",
            "base64",
            id="authority that is none",
        ),
        pytest.param(
            KUBECONFIG.replace("cluster: c", "cluster: d"), "a", "no cluster 'd'", id="no such cluster"
        ),
    ],
)
def test_an_invalid_kubeconfig_is_refused(tmp_path: Path, text: str, context: str, why: str) -> None:
    file = tmp_path / "config"
    file.write_text(text)
    with pytest.raises(OperationFailed) as caught:
        ApiSession("east", file, context)
    assert caught.value.code == "FG0751"
    assert why in caught.value.why


def test_the_current_context_is_taken_where_none_is_named(tmp_path: Path) -> None:
    file = tmp_path / "config"
    file.write_text(KUBECONFIG)
    assert ApiSession("east", file, "").client().configuration.api_key == {"BearerToken": "Bearer t"}


def test_a_missing_kubeconfig_is_refused(tmp_path: Path) -> None:
    with pytest.raises(OperationFailed, match="FG0751"):
        ApiSession("east", tmp_path / "none", "a")


def test_delete_sends_a_uid_precondition() -> None:
    bodies = []

    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        if method == "DELETE":
            bodies.append(body)
        found = {"metadata": {"name": "a", "uid": "u1"}}
        return (200, found) if not bodies else failure(404, "gone", "NotFound")

    with speaking(script) as (kube, _):
        assert len(delete(kube, ObjectRef("v1", "ConfigMap", "shop", "a"))) == 1
    assert bodies[0]["preconditions"] == {"uid": "u1"}
    assert bodies[0]["propagationPolicy"] == "Background"


def test_a_kind_that_is_established_and_not_served_everywhere_yet_is_sent_again() -> None:
    definition = widget_definition()
    refusals = [3]
    documents = discovery("lab.test/v1", "Widget")
    established = {"conditions": [{"type": "Established", "status": "True"}]}

    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        if path in documents:
            return 200, documents[path]
        if method == "GET":
            there = sent(api) and "customresourcedefinitions" in path
            return (200, {**definition, "status": established}) if there else NOTHING_THERE
        if "/widgets/" in path and refusals[0]:
            refusals[0] -= 1
            return 404, b"404 page not found"
        return accepting(body)

    with speaking(script) as (kube, api):
        refs = apply(kube, definition, thing("Widget", "w", "shop", "lab.test/v1"))
        assert [r.kind for r in refs] == ["CustomResourceDefinition", "Widget"]
        assert sum("/widgets/" in line for line in sent(api)) == 4


@pytest.mark.parametrize(
    ("error", "attempts"),
    [
        (ReadTimeoutError(None, "/", "timed out"), 4),
        (ProtocolError("connection reset"), 4),
        (ApiException(429), 4),
        (ApiException(500), 4),
        (NewConnectionError(None, "connection refused"), 1),
        (ConnectTimeoutError("timed out"), 1),
    ],
)
def test_an_overloaded_server_is_retried_past_the_budget_and_a_stopped_one_is_not(tmp_path, error, attempts):
    calls = []

    def operation(client):
        calls.append(client)
        raise error

    (tmp_path / "config").write_text(KUBECONFIG)
    with pytest.raises(OperationFailed) as caught:
        ApiSession("east", tmp_path / "config", "a").call("read it", operation, RetryBudget(1e-9))
    assert (len(calls), caught.value.is_transient) == (attempts, True)


def test_a_read_succeeds_after_a_timeout():
    retried = threading.Event()

    def script(method, path, body):
        if len(api.asked) == 1:
            retried.wait(60)
        retried.set()
        return 200, {"kind": "Namespace"}

    with speaking(script) as (kube, api):
        found = kube._session.request("GET", "/", "read it", RetryBudget(1e-9), _request_timeout=1.0)
    assert found == {"kind": "Namespace"}


def test_the_owner_marker_is_written_although_etcd_times_out():
    posts = [failure(500, "etcdserver: request timed out"), failure(409, "exists", "AlreadyExists")]

    def script(method, path, body):
        return posts.pop(0) if method == "POST" else (200, {"metadata": {"uid": "u1"}})

    with scripted(script) as api:
        assert (
            owner_marker.write(ClusterApi(KubeContext("east", {"server": api.url}, {})), OWNER, "f") == "u1"
        )
    assert [line.split()[0] for line in sent(api)] == ["POST", "POST", "PUT"]


@pytest.mark.parametrize(("may_list", "requests"), [(True, 2), (False, 4)])
def test_objects_of_one_kind_are_observed_in_one_list_if_that_is_allowed(may_list, requests):
    """`c` has lost its label, so no list shows it."""
    stored = {name: {"metadata": {"name": name, "namespace": "n", "uid": name}} for name in "abc"}

    def script(method, path, body):
        name = path.partition("?")[0].rpartition("/")[2]
        if name in stored:
            return 200, stored[name]
        return (200, {"items": [stored["a"], stored["b"]]}) if may_list else failure(403, "no", "Forbidden")

    with speaking(script) as (kube, api):
        found = kube.observe([ObjectRef("v1", "Secret", "n", name) for name in stored])
        assert ({ref.uid for ref in found.values()}, len(api.asked)) == (set(stored), requests)


@pytest.mark.parametrize("api_version", ["v2", "a/b/c", "../v1", "lab.test/v1?watch=1", "lab.test/", ""])
def test_a_malformed_api_version_is_in_no_request(api_version):
    with speaking(lambda *_: NOTHING_THERE) as (kube, api):
        assert (kube.get(api_version, "Widget", "n", "w"), api.asked) == (None, [])
