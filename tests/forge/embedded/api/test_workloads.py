"""The selector of a Deployment or ReplicaSet is validated."""

import pytest

from tests.forge.embedded.in_process_api import InProcessApi

APPS = "/apis/apps/v1/namespaces/default"

pytestmark = pytest.mark.parametrize("plural", ["deployments", "replicasets"])


@pytest.fixture
def api(tmp_path):
    made = InProcessApi(tmp_path / "store")
    made.settle()
    yield made
    made.journal.close()


def web(operator):
    expressions = [
        {"key": "app", "operator": "Exists"},
        {"key": "app", "operator": operator, "values": ["web"]},
    ]
    template = {
        "metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [{"name": "web", "image": "web"}]},
    }
    return {
        "metadata": {"name": "web"},
        "spec": {"selector": {"matchExpressions": expressions}, "template": template},
    }


@pytest.mark.parametrize("operator", ["in", "Gt", ""])
def test_an_unknown_selector_operator_is_invalid(api, plural, operator):
    code, refusal = api.call("POST", f"{APPS}/{plural}", web(operator))
    assert code == 422
    assert refusal["details"]["causes"] == [
        {
            "reason": "FieldValueInvalid",
            "message": f'Invalid value: "{operator}": not a valid selector operator',
            "field": "spec.selector.matchExpressions[1].operator",
        }
    ]


def test_an_update_to_an_unknown_operator_is_invalid(api, plural):
    api.made(f"{APPS}/{plural}", web("In"))
    assert api.call("PATCH", f"{APPS}/{plural}/web", web("in"))[0] == 422


def test_a_valid_selector_must_match_the_template(api, plural):
    code, refusal = api.call("POST", f"{APPS}/{plural}", web("NotIn"))
    assert code == 422
    assert "`selector` does not match template `labels`" in refusal["message"]
