"""A Secret's base64 may have line breaks, which are not stored."""

import base64

import pytest

from tests.forge.embedded.in_process_api import InProcessApi
from tests.forge.kit.embedded_cluster import APPLY, MERGE

SECRETS = "/api/v1/namespaces/default/secrets"


@pytest.fixture
def api(tmp_path):
    made = InProcessApi(tmp_path / "store")
    made.settle()
    yield made
    made.journal.close()


def secret(value):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "data": {"key": value}}


@pytest.mark.parametrize("value", ["aGVsbG8=", "aGVs\nbG8=\n", "aG\r\nVsbG8\r\n="])
def test_line_breaks_are_dropped(api, value):
    assert api.made(SECRETS, secret(value))["data"] == {"key": "aGVsbG8="}


@pytest.mark.parametrize("patch_type", [MERGE, APPLY])
def test_line_breaks_do_not_change_an_immutable_secret(api, patch_type):
    api.made(SECRETS, secret("aGVsbG8=") | {"immutable": True})
    query = {"fieldManager": "other", "force": "true"} if patch_type == APPLY else {}
    code, patched = api.call(
        "PATCH", f"{SECRETS}/s", secret("aGVs\nbG8="), patch_type=patch_type, query=query
    )
    assert code == 200, patched
    assert patched["data"] == {"key": "aGVsbG8="}


def test_line_breaks_do_not_count_towards_the_size_limit(api):
    api.made(SECRETS, secret(base64.encodebytes(bytes(1024 * 1024 - 1)).decode()))


@pytest.mark.parametrize("value", ["aGVs\n bG8=", "aGVs\n\tbG8="])
def test_other_white_space_is_refused(api, value):
    code, refusal = api.call("POST", SECRETS, secret(value))
    assert code == 400
    assert refusal["message"].endswith("illegal base64 data at input byte 5")
