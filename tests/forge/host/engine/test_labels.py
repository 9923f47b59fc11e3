"""Reading owners and resource keys from labels."""

import pytest

from forge.host.engine import labels
from forge.plan.values import Key, Owner

WEB = Key("service", "web")
OWNER = Owner("lab", "0011")


def test_labels_can_be_read_back() -> None:
    written = labels.resource_labels(WEB, OWNER, "f1")
    assert written == {
        "dev.praxis.forge/managed": "true",
        "dev.praxis.forge/environment": "lab",
        "dev.praxis.forge/environment-id": "0011",
        "dev.praxis.forge/resource": "service/web",
        "dev.praxis.forge/spec-hash": "f1",
    }
    assert labels.owner_of(written) == OWNER
    assert labels.key_of(written) == WEB


@pytest.mark.parametrize("found", [None, {}, {"maintainer": "me"}, {labels.ENVIRONMENT: "lab"}])
def test_labels_without_an_id_have_no_owner(found: dict[str, str] | None) -> None:
    assert labels.owner_of(found) is None
    assert labels.key_of(found) is None
    assert not labels.belongs_to(found, WEB, OWNER)


@pytest.mark.parametrize(
    ("key", "owner", "is_ours"),
    [
        pytest.param(WEB, OWNER, True, id="ours"),
        pytest.param(WEB, Owner("renamed", "0011"), True, id="ours, from before the file gave another name"),
        pytest.param(WEB, Owner("lab", "2233"), False, id="another checkout of the same lab"),
        pytest.param(Key("service", "db"), OWNER, False, id="another resource of ours"),
    ],
)
def test_ownership_requires_the_id_and_the_key(key: Key, owner: Owner, is_ours: bool) -> None:
    assert labels.belongs_to(labels.resource_labels(key, owner, "f1"), WEB, OWNER) is is_ours
