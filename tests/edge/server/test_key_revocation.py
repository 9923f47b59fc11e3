"""A removed API key stops working, whether or not the rest of the configuration is valid."""

import hashlib
import json
import sys

import pytest

from edge.server.key_revocation import removed_keys
from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import built, edge, write
from tests.kit.backends import backend
from tests.kit.eventually import soon

CONFIG = """
listeners: [{name: main, address: "127.0.0.1:0", filter_chains: [main]}]
filter_chains:
  - name: main
    filters:
      - {filter: api_key_auth, %s}
      - {filter: static_response, status: 200}
"""
MISSING_CERTIFICATE = "[main], tls: {certificates: [{cert_path: absent.crt, key_path: absent.key}]}"
both_sources = pytest.mark.parametrize("source", ["file", "inline"])


def entries(keys):
    return [{"sha256": hashlib.sha256(key.encode()).hexdigest(), "tenant": key} for key in keys]


def configure(folder, source, listed):
    """Write the key file and return the configuration text."""
    (folder / "keys.json").write_text(json.dumps({"keys": listed}))
    return CONFIG % ("file: keys.json" if source == "file" else f"keys: {json.dumps(listed)}")


async def accepted(gateway):
    """Return which of the keys a, b and c work."""
    found = ""
    for key in "abc":
        async with raw_http.client(gateway.port()) as client:
            reply = await client.exchange(raw_http.get(b"/", b"Authorization: Bearer " + key.encode()))
        found += {200: key, 401: ""}[reply.status]
    return found


@pytest.mark.slow
async def test_a_file_holds_ten_thousand_keys_and_one_can_be_revoked(tmp_path):
    many = entries(f"{n:0128}" for n in range(10_000))
    async with edge(tmp_path, configure(tmp_path, "file", many + entries("ab"))) as gateway:
        assert await accepted(gateway) == "ab"
        write(tmp_path, configure(tmp_path, "file", many + entries("b")).replace("status", "staus"))
        assert not await gateway.reloader.reload()
        assert await accepted(gateway) == "b"


@both_sources
async def test_the_last_key_can_be_revoked(tmp_path, source):
    async with edge(tmp_path, configure(tmp_path, source, entries("a"))) as gateway:
        assert await accepted(gateway) == "a"
        write(tmp_path, configure(tmp_path, source, []))
        assert await gateway.reloader.reload()
        assert await accepted(gateway) == ""


@both_sources
@pytest.mark.parametrize("fault", ["certificate", "typo", "port", "entry"])
async def test_a_rejected_reload_revokes_keys_but_adds_none(tmp_path, source, fault):
    async with backend() as other, edge(tmp_path, configure(tmp_path, source, entries("ab"))) as gateway:
        assert await accepted(gateway) == "ab"
        text = configure(tmp_path, source, entries("bc") + ([{"sha256": "x"}] if fault == "entry" else []))
        broken = {
            "certificate": text.replace("[main]", MISSING_CERTIFICATE),
            "typo": text.replace("status", "staus"),
            "port": text.replace(":0", f":{other.port}"),
            "entry": text,
        }
        write(tmp_path, broken[fault])
        assert not await gateway.reloader.reload()
        assert await accepted(gateway) == "b"

        write(tmp_path, configure(tmp_path, source, entries("ab")))
        assert await gateway.reloader.reload()
        assert await accepted(gateway) == "ab"


async def test_the_key_file_is_watched_while_the_configuration_is_not_yaml(tmp_path, caplog):
    async with edge(tmp_path, configure(tmp_path, "file", entries("ab")), follow=True) as gateway:
        write(tmp_path, "listeners: [")
        await soon(lambda: gateway.reloader.rejections > 0, "the rejection")
        configure(tmp_path, "file", entries("b"))
        await soon(lambda: "API keys revoked" in caplog.text, "the revocation")
        assert await accepted(gateway) == "b"


@pytest.mark.parametrize("content", ["", '{"keys": [', "{}", "[]", '{"keys": null}'])
async def test_a_broken_key_file_keeps_its_keys_and_does_not_block_inline_revocation(tmp_path, content):
    configure(tmp_path, "file", entries("a"))
    async with edge(tmp_path, CONFIG % f"file: keys.json, keys: {entries('b')}") as gateway:
        assert await accepted(gateway) == "ab"
        (tmp_path / "keys.json").write_text(content)
        write(tmp_path, CONFIG % "file: keys.json")
        assert not await gateway.reloader.reload()
        assert await accepted(gateway) == "a"


@pytest.mark.parametrize(
    ("source", "word"),
    [
        ("file", "file:"),
        ("file", "keys.json"),
        ("inline", "keys"),
        ("inline", "sha256"),
        ("inline", "api_key_auth"),
    ],
)
async def test_a_typo_revokes_nothing(tmp_path, source, word):
    text = configure(tmp_path, source, entries("ab"))
    async with edge(tmp_path, text) as gateway:
        write(tmp_path, text.replace(word, "x" + word))
        assert not await gateway.reloader.reload()
        assert await accepted(gateway) == "ab"


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
async def test_a_key_file_that_only_a_mount_keeps_is_reported(tmp_path, caplog):
    """Like a mount of a single file, a descriptor leads to the old file after it has been replaced."""
    on_host = tmp_path / "on-host.json"
    on_host.write_text(json.dumps({"keys": entries(["alice"])}))
    with on_host.open() as mounted:
        (tmp_path / "keys.json").symlink_to(f"/proc/self/fd/{mounted.fileno()}")
        async with edge(tmp_path, CONFIG % "file: keys.json", follow=True):
            on_host.unlink()
            await soon(lambda: "file can no longer change" in caplog.messages, "the warning")


@pytest.mark.parametrize(
    ("key_file", "revocations", "removed"),
    [
        pytest.param("ab", "", "", id="no change"),
        pytest.param("", "", "b", id="a key that is still inline stays"),
        pytest.param("b", "a", "a", id="unless it was revoked"),
        pytest.param("ab", "b", "b", id="an old key file was restored"),
        pytest.param(None, "", "", id="no key file"),
        pytest.param(None, "b", "b", id="no key file, and a revocation"),
        pytest.param("a", None, "b", id="broken revocations block nothing"),
    ],
)
def test_which_keys_end_without_a_reload(tmp_path, key_file, revocations, removed):
    configure(tmp_path, "file", entries("ab"))
    config = built(write(tmp_path, CONFIG % f"file: keys.json, keys: {entries('a')}"))
    (tmp_path / "keys.json").unlink()
    if key_file is not None:
        configure(tmp_path, "file", entries(key_file))
    lines = ["broken"] if revocations is None else [each["sha256"] for each in entries(revocations)]
    (tmp_path / "keys.json.revoked").write_text("\n".join(lines))
    found = [auth.tenants[digest] for auth, digests in removed_keys(config) for digest in digests]
    assert found == list(removed)


def mount(folder, version):
    """Publish the keys a and b as the kubelet publishes a Secret."""
    (folder / version).mkdir()
    configure(folder / version, "file", entries("ab"))
    (folder / "..data_tmp").symlink_to(version)
    (folder / "..data_tmp").replace(folder / "..data")


@pytest.mark.parametrize("key_file", ["..1/keys.json", "..data/keys.json", "link", "link-to-link"])
@pytest.mark.parametrize(("revoked", "left"), [("", "abc"), ("b", "ac"), ("c", "ab")])
async def test_a_first_revocation_needs_no_change_to_the_key_file(tmp_path, key_file, revoked, left):
    mount(tmp_path, "..1")
    (tmp_path / "link").symlink_to("..data/keys.json")
    (tmp_path / "link-to-link").symlink_to(tmp_path / "link")
    async with edge(tmp_path, CONFIG % f"file: {key_file}, keys: {entries('c')}") as gateway:
        assert not await gateway.reloader.reload()
        (tmp_path / "..1/keys.json.revoked").write_text("".join(each["sha256"] for each in entries(revoked)))
        await gateway.reloader.reload()
        assert await accepted(gateway) == left


async def test_a_mounted_secret_reloads_once_for_a_change_and_may_gain_revocations(tmp_path):
    mount(tmp_path, "..1")
    (tmp_path / "keys.json").symlink_to("..data/keys.json")
    async with edge(tmp_path, CONFIG % "file: keys.json") as gateway:
        mount(tmp_path, "..2")
        assert not await gateway.reloader.reload()
        configure(tmp_path / "..2", "file", entries("abc"))
        assert await gateway.reloader.reload()
        assert not await gateway.reloader.reload()
        mount(tmp_path, "..3")
        configure(tmp_path / "..3", "file", entries("abc"))
        (tmp_path / "..3/keys.json.revoked").write_text(entries("a")[0]["sha256"])
        assert await gateway.reloader.reload()
        assert await accepted(gateway) == "bc"
