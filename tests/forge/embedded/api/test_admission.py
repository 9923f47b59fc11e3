"""A pod gets its service account's token unless the pod or the account opts out."""

import pytest

from tests.forge.embedded.in_process_api import InProcessApi

DEFAULT = "/api/v1/namespaces/default"
AUTOMOUNT = "automountServiceAccountToken"


@pytest.fixture
def api(tmp_path):
    made = InProcessApi(tmp_path / "store")
    made.settle()
    yield made
    made.journal.close()


@pytest.mark.parametrize(
    ("of_account", "of_pod", "mounted"),
    [
        pytest.param(None, None, True, id="mounted by default"),
        pytest.param(True, None, True, id="the account opts in"),
        pytest.param(False, None, False, id="the account opts out"),
        pytest.param(None, False, False, id="the pod opts out"),
        pytest.param(False, True, True, id="the pod opts in against its account"),
        pytest.param(True, False, False, id="the pod opts out against its account"),
    ],
)
def test_the_pod_and_then_its_account_decide_on_the_token(api, of_account, of_pod, mounted):
    api.made(f"{DEFAULT}/serviceaccounts", {"metadata": {"name": "bot"}, AUTOMOUNT: of_account})
    spec = {"serviceAccountName": "bot", AUTOMOUNT: of_pod, "containers": [{"name": "web", "image": "web"}]}
    admitted = api.made(f"{DEFAULT}/pods", {"metadata": {"name": "web"}, "spec": spec})["spec"]
    assert ("volumes" in admitted) == mounted
    assert ("volumeMounts" in admitted["containers"][0]) == mounted
