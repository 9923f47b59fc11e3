"""An object that a controller cannot reconcile stops neither the other objects nor a restart."""

import asyncio

import pytest

from forge.embedded import daemon
from forge.embedded.api.controllers import runner
from tests.forge.embedded.in_process_api import InProcessApi

ROLES = "/apis/rbac.authorization.k8s.io/v1/clusterroles"
SECRETS = "/api/v1/namespaces/default/secrets"
RULES = [{"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}]


@pytest.fixture
def api(tmp_path):
    made = InProcessApi(tmp_path / "store.sqlite")
    made.settle()
    yield made
    made.journal.close()


def aggregated(name, operator):
    selector = {"matchExpressions": [{"key": "part", "operator": operator}]}
    return {"metadata": {"name": name}, "aggregationRule": {"clusterRoleSelectors": [selector]}}


def token_secret(name, **more):
    metadata = {"name": name, "annotations": {"kubernetes.io/service-account.name": "default"}}
    return {"metadata": metadata, "type": "kubernetes.io/service-account-token", **more}


def test_a_mistyped_selector_does_not_stop_other_roles_from_aggregating(api):
    api.made(ROLES, {"metadata": {"name": "part", "labels": {"part": "x"}}, "rules": RULES})
    api.made(ROLES, aggregated("a", "Exist"))
    api.made(ROLES, aggregated("b", "Exists"))
    api.settle()
    assert [api.call("GET", f"{ROLES}/{name}")[1]["rules"] for name in "ab"] == [None, RULES]


def test_an_immutable_secret_does_not_keep_others_from_getting_tokens(api):
    api.made(SECRETS, token_secret("a", immutable=True))
    api.made(SECRETS, token_secret("b"))
    api.settle()
    assert ["data" in api.call("GET", f"{SECRETS}/{name}")[1] for name in "ab"] == [False, True]


def test_a_step_that_raises_is_logged_and_retried(caplog):
    class Broken:
        name = "broken"

        def step(self):
            raise KeyError("spec")

    assert runner.step(Broken()) > 0
    assert caplog.messages == ["controller failed"]


@pytest.mark.slow
async def test_a_cluster_starts_with_objects_that_cannot_be_reconciled(api, tmp_path):
    api.made(ROLES, aggregated("a", "Exist"))
    api.made(SECRETS, token_secret("a", immutable=True))
    api.journal.close()
    ready = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(daemon.serve(daemon.ClusterSettings("c", tmp_path), ready=ready))
        await asyncio.wait_for(ready.wait(), 30)
        serving.cancel()
    api.restart()
    assert api.there(f"{ROLES}/a")
