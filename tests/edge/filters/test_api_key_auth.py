"""API key authentication and key stripping."""

import hashlib
import json
from contextlib import nullcontext
from pathlib import Path

import pytest

from edge.config.problems import ConfigRejected
from edge.filters.api_key_auth.filter import ApiKeyAuth
from edge.filters.api_key_auth.key_file import parse_keys
from edge.filters.secret_reader import FilterConfigError
from edge.wire.handler import Peer
from tests.edge.kit.filter_bench import FilterHarness, field_of, status_of
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.redis_servers import quota_config


def digest(key: str) -> str:
    return hashlib.sha256(key.encode()).hexdigest()


KEYS = [{"sha256": digest("key-a"), "tenant": "acme"}, {"sha256": digest("key-a2"), "tenant": "acme"}]


@pytest.mark.parametrize(
    ("sent", "tenant"),
    [
        pytest.param("Bearer key-a", "acme", id="a key"),
        pytest.param("Bearer key-a2", "acme", id="a tenant's second key, while the first is replaced"),
        pytest.param("bearer  key-a ", "acme", id="the scheme in any case, with spaces"),
        pytest.param("Bearer key-b", None, id="an unknown key"),
        pytest.param("Bearer " + digest("key-a"), None, id="the hash is not the key"),
        pytest.param("Basic key-a", None, id="another scheme"),
        pytest.param("Digest key-a", None, id="a scheme of the same length"),
        pytest.param("ApiKey key-a", None, id="another such scheme"),
        pytest.param("key-a", None, id="no scheme"),
        pytest.param("Bearer ", None, id="nothing"),
        pytest.param("Bearer " + "x" * 600, None, id="something huge"),
        pytest.param(None, None, id="no header"),
    ],
)
def test_keys(sent: str | None, tenant: str | None) -> None:
    bench = FilterHarness()
    fields = {} if sent is None else {"Authorization": sent}
    exchange = bench.exchange(bench.build(ApiKeyAuth, keys=KEYS), fields=fields)
    response = exchange.on_head()
    assert (exchange.tenant, status_of(response)) == (tenant, None if tenant else 401)
    assert field_of(exchange, "authorization") is None
    if response is not None:
        assert (b"www-authenticate", b"Bearer") in response.fields


def test_another_header_takes_the_key_alone() -> None:
    bench = FilterHarness()
    exchange = bench.exchange(
        bench.build(ApiKeyAuth, keys=KEYS, header="X-Api-Key"),
        fields={"X-Api-Key": "key-a", "Authorization": "Bearer not for the next hop"},
    )
    assert exchange.on_head() is None
    assert field_of(exchange, "authorization") is None
    assert (exchange.tenant, field_of(exchange, "x-api-key")) == ("acme", None)


@pytest.mark.parametrize(
    ("address", "sent", "tenant"),
    [
        pytest.param("127.0.0.1", None, "demo", id="loopback without a key"),
        pytest.param("127.0.0.1", "Bearer wrong", None, id="a wrong key is not forgiven"),
        pytest.param("192.0.2.1", None, None, id="from elsewhere"),
        pytest.param("", None, None, id="from nowhere"),
        pytest.param("::1", None, "demo", id="IPv6 loopback"),
        pytest.param("fd00::1", None, None, id="IPv6 from elsewhere"),
    ],
)
def test_the_demo_tenant_is_for_loopback(address: str, sent: str | None, tenant: str | None) -> None:
    bench = FilterHarness()
    fields = {} if sent is None else {"Authorization": sent}
    exchange = bench.exchange(
        bench.build(ApiKeyAuth, keys=KEYS, demo_tenant="demo"), fields=fields, peer=Peer(address)
    )
    exchange.on_head()
    assert exchange.tenant == tenant


def test_keys_come_from_a_file_too(tmp_path: Path) -> None:
    file = tmp_path / "keys.json"
    file.write_text(json.dumps({"keys": KEYS}))
    bench = FilterHarness()
    exchange = bench.exchange(
        bench.build(ApiKeyAuth, file=str(file)), fields={"Authorization": "Bearer key-a"}
    )
    assert exchange.on_head() is None


@pytest.mark.parametrize(
    ("content", "said"),
    [
        pytest.param(None, "cannot be read.*key create", id="no file"),
        pytest.param("{", "is not JSON", id="not JSON"),
        pytest.param('{"keys": [{"sha256": "canary", "tenant": "a"}]}', "see keys.0.sha256", id="not a hash"),
        pytest.param("{}", "see keys", id="no list"),
        pytest.param('{"canary": "a"}', "see keys, the top level;", id="a map from keys to tenants"),
        pytest.param('{"keys": [{"canary": "a"}]}', "see keys.0;", id="a list of such maps"),
        pytest.param('{"keys": [{"sha256": "", "tennant": "a"}]}', "keys.0.tennant", id="a typo"),
        pytest.param(
            json.dumps({"keys": [KEYS[0], {"sha256": digest("key-a"), "tenant": "canary"}]}),
            "two tenants",
            id="one key twice",
        ),
    ],
)
def test_invalid_key_files(tmp_path: Path, content: str | None, said: str) -> None:
    file = tmp_path / "keys.json"
    if content is not None:
        file.write_text(content)
    with pytest.raises(FilterConfigError, match=said) as unusable:
        FilterHarness().build(ApiKeyAuth, file=str(file))
    assert "canary" not in str(unusable.value)


def test_the_cache_accepts_only_previously_valid_headers() -> None:
    bench = FilterHarness()
    auth = bench.build(ApiKeyAuth, keys=KEYS)
    assert isinstance(auth, ApiKeyAuth)
    for sent, tenant in (("key-a", "acme"), ("key-b", None), ("key-a", "acme"), ("key-b", None)):
        exchange = bench.exchange(auth, fields={"Authorization": f"Bearer {sent}"})
        exchange.on_head()
        assert exchange.tenant == tenant
    for n in range(2000):  # whitespace variants of one key must not exhaust memory
        bench.exchange(
            auth, fields={"Authorization": f"Bearer {' ' * (n % 400)}key-a{' ' * (n // 400)}"}
        ).on_head()
    assert 0 < len(auth.known) <= 1024
    assert "key-a" not in repr(auth)


@pytest.mark.parametrize(("block_address", "valid_key_status"), [(False, None), (True, 429)])
def test_wrong_keys_are_limited_per_address(block_address, valid_key_status):
    harness = FilterHarness()
    keys = [{"sha256": hashlib.sha256(b"right").hexdigest(), "tenant": "acme"}]

    def status(key, address="192.0.2.7"):
        limit = {"rate": 1, "burst": 2, "block_address": block_address}
        reloaded = harness.build(ApiKeyAuth, keys=keys, failure_limit=limit)
        return status_of(harness.exchange(reloaded, fields={"x-api-key": key}, peer=Peer(address)).on_head())

    assert [status("wrong") for _ in range(3)] == [401, 401, 429]
    assert status("right") == valid_key_status
    assert status("wrong", "192.0.2.8") == 401
    harness.clock.at += 1
    assert [status("right"), status("wrong"), status("wrong")] == [None, 401, 429]


def test_a_key_written_as_a_field_name_is_not_quoted(tmp_path: Path) -> None:
    config = json.loads(quota_config(1))
    filters = config["filter_chains"][0]["filters"]
    next(each for each in filters if each["filter"] == "api_key_auth")["keys"] = [{"sk-canary": "acme"}]
    with pytest.raises(ConfigRejected) as rejected:
        built(write(tmp_path, json.dumps(config)))
    assert "may have only sha256 and tenant" in str(rejected.value)
    assert "canary" not in str(rejected.value)


def ask(bench, auth, key, **headers):
    exchange = bench.exchange(auth, fields={"Authorization": f"Bearer {key}", **headers})
    return exchange, status_of(exchange.on_head())


@pytest.mark.parametrize(("late_s", "status"), [(-1, None), (0, 401), (1, 401)])
def test_a_key_expires_also_for_a_request_that_waits(late_s, status):
    bench = FilterHarness()
    auth = bench.build(ApiKeyAuth, keys=[KEYS[0] | {"expires": "1970-02-01"}, KEYS[1] | {"models": ["m"]}])
    waiting, _ = ask(bench, auth, "key-a")
    bench.clock.at += 31 * 86_400 - bench.clock.wall() + late_s
    assert (ask(bench, auth, "key-a")[1], status_of(auth.on_recheck(waiting))) == (status, status)
    limited, limited_status = ask(bench, auth, "key-a2")
    assert (waiting.key_models, limited.key_models, limited_status) == (None, {"m"}, None)


@pytest.mark.parametrize(("key", "status"), [("key-a", 401), ("key-a2", None)])
def test_a_revocation_reaches_a_cached_key_and_a_request_that_waits(key, status):
    bench = FilterHarness()
    auth = bench.build(ApiKeyAuth, keys=KEYS)
    waiting, _ = ask(bench, auth, key)
    auth.revoke([bytes.fromhex(digest("key-a"))])
    assert (ask(bench, auth, key)[1], status_of(auth.on_recheck(waiting))) == (status, status)


@pytest.mark.parametrize("inline", [[], KEYS], ids=["in the file", "also inline"])
def test_a_revoked_key_stays_revoked_although_it_is_listed(tmp_path, inline):
    bench, file = FilterHarness(), tmp_path / "keys.json"
    file.write_text(json.dumps({"keys": KEYS}))
    (tmp_path / "keys.json.revoked").write_text(f"\n{digest('key-a')}\n")
    auth = bench.build(ApiKeyAuth, keys=inline, file=str(file))
    assert [ask(bench, auth, key)[1] for key in ("key-a", "key-a2")] == [401, None]
    (tmp_path / "keys.json.revoked").write_text("\nhalf a hash\n")
    with pytest.raises(FilterConfigError, match="line 2 must be"):
        bench.build(ApiKeyAuth, keys=inline, file=str(file))


@pytest.mark.parametrize(("size", "kept"), [(7, {b"cookie"}), (8, set()), (512, set())])
def test_a_header_that_repeats_the_key_is_removed(size, kept):
    bench, key = FilterHarness(), "k" * size
    auth = bench.build(ApiKeyAuth, keys=[{"sha256": digest(key), "tenant": "acme"}])
    exchange, status = ask(bench, auth, key, token=key, cookie=f"a={key}", other="z" * size)
    assert (status, set(exchange.request.fields)) == (None, {b"other", *kept})


@pytest.mark.parametrize(("rate", "wait"), [(0.4, b"3"), (0.1, b"10")])
def test_an_address_over_its_limit_is_told_when_to_retry(rate, wait):
    bench = FilterHarness()
    auth = bench.build(ApiKeyAuth, keys=KEYS, failure_limit={"rate": rate, "burst": 1})
    first, neighbour, stranger = [
        bench.exchange(auth, fields={"x-api-key": "wrong"}, peer=Peer(address)).on_head()
        for address in ("2001:db8::1", "2001:db8::8000:0:0:1", "2001:db8:0:1::1")
    ]
    assert (first.status, neighbour.status, stranger.status) == (401, 429, 401)
    assert (b"retry-after", wait) in neighbour.fields


@pytest.mark.parametrize(
    ("store", "said"),
    [
        ({}, "keys.json cannot be read"),
        ({"keys_secret_file": "secret"}, None),
        ({"keys_secret_file": "secret", "keys_import_file": "secret"}, "secret is not JSON"),
    ],
)
def test_only_a_shared_key_file_may_be_missing_and_an_import_must_be_valid(tmp_path, store, said):
    (tmp_path / "secret").write_text("s" * 32)
    config = json.loads(quota_config(1, {"url": "redis://127.0.0.1:1", **store}))
    config["filter_chains"][0]["filters"] = [
        {"filter": "api_key_auth", "file": "keys.json"},
        {"filter": "static_response", "status": 200},
    ]
    with pytest.raises(ConfigRejected, match=said) if said else nullcontext():
        built(write(tmp_path, json.dumps(config)))


@pytest.mark.parametrize(("tenant", "status"), [("from a token", None), (None, 401)])
def test_a_request_without_a_key_needs_a_tenant_from_jwt_auth(tenant, status):
    bench = FilterHarness()
    auth = bench.build(ApiKeyAuth, keys=KEYS)
    exchange = bench.exchange(auth)
    exchange.tenant = tenant
    assert status_of(auth.on_head(exchange)) == status_of(auth.on_recheck(exchange)) == status


def test_a_key_file_in_another_encoding_is_not_quoted():
    with pytest.raises(FilterConfigError, match=r"^keys\.json is not JSON$"):
        parse_keys("clé".encode("latin-1"), "keys.json")
