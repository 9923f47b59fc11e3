"""Which key file a configuration means, and who else has to hear of a revocation."""

import json

import pytest

from edge.keys.key_store import (
    KeysUnchanged,
    configured_key_file,
    configured_models,
    create_key,
    expiry_time,
    list_keys,
    may_have_other_edges,
    revoke_keys,
    sharing_store,
)

SHORT = {"keys_file": "keys.json", "models": [{"name": "m", "servers": ["http://127.0.0.1:1"]}]}
STORE = {"url": "unix:///nonexistent"}
SHARING = STORE | {"keys_secret_file": "secret"}
KEYS = {"filter": "api_key_auth", "file": "keys.json"}


def full_form(*filters):
    listener = {"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}
    return {"listeners": [listener], "filter_chains": [{"name": "main", "filters": filters}]}


@pytest.fixture(scope="module")
def write(tmp_path_factory):
    file = tmp_path_factory.mktemp("gateway") / "praxis.yaml"
    file.with_name("secret").write_text("s" * 32)
    file.with_name("short").write_text("s")

    def write_config(config):
        file.write_text(config if isinstance(config, str) else json.dumps(config))
        return file

    return write_config


OWN = {"name": "m", "site": "here", "cluster": "here"}


@pytest.mark.parametrize(
    ("config", "shared", "has_others", "models"),
    [
        (SHORT, [], False, {"m"}),
        (SHORT | {"store": STORE}, [], True, {"m"}),
        (SHORT | {"store": SHARING}, ["keys.json"], True, {"m"}),
        (full_form(KEYS, {"filter": "grid_route", "overlay_file": "overlay.json"}), [], True, None),
        (full_form(KEYS, {"filter": "grid_route", "typo": 1}), [], False, None),
        (
            full_form(KEYS, {"filter": "intelligent_route", "local_site": "here", "candidates": [OWN]}),
            [],
            False,
            {"m"},
        ),
        (full_form(KEYS), [], False, None),
        ("{", [], False, None),
    ],
)
def test_what_a_configuration_says_about_its_keys(write, config, shared, has_others, models):
    file = write(config)
    names = ("a.json", "keys.json", "z.json")
    assert [name for name in names if sharing_store(file, {}, file.with_name(name))] == shared
    assert (may_have_other_edges(file, {}), configured_models(file, {})) == (has_others, models)


@pytest.mark.parametrize(
    ("config", "why"),
    [
        (SHORT | {"keys_file": 7}, "invalid key file"),
        (full_form(KEYS, KEYS | {"file": "more.json"}), "several key files"),
        (
            full_form({"filter": "usage", "file": "usage.db"}, {"filter": "access_log", "file": "log"}),
            "no key file",
        ),
    ],
)
def test_an_unclear_key_file_is_not_edited(write, config, why):
    with pytest.raises(KeysUnchanged, match=why):
        configured_key_file(write(config), {})


@pytest.mark.parametrize(
    ("mistake", "why"),
    [({"url": "x"}, "invalid store"), ({"keys_secret_file": "gone"}, "cannot be read"), ({"keys_secret_file": "short"}, "32 bytes")],
)  # fmt: skip
def test_a_broken_store_does_not_pass_for_none(write, mistake, why):
    file = write(SHORT | {"store": SHARING | mistake})
    with pytest.raises(KeysUnchanged, match=why):
        sharing_store(file, {}, file.with_name("keys.json"))


def test_a_key_file_may_be_empty_but_not_broken(write):
    assert list_keys(write("\n")) == []
    with pytest.raises(KeysUnchanged, match="not JSON"):
        list_keys(write("{"))


def test_a_key_cannot_expire_as_it_is_made():
    with pytest.raises(KeysUnchanged, match="in the future"):
        expiry_time("1970-01-02T00:00:00Z", 86_400)


def test_a_revocation_ignores_letter_case_only_in_an_email_address(tmp_path):
    file = tmp_path / "keys.json"
    for tenant in ("Ann@Example.com", "ann@example.com", "Bob", "bob"):
        create_key(file, tenant)
    assert [revoke_keys(file, tenant) for tenant in ("ann@example.com", "bob")] == [2, 1]
    assert [key.tenant for key in list_keys(file)] == ["Bob"]
