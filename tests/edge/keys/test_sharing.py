"""Which keys hold at gateways that share them. A dictionary stands in for the store's hash."""

import json

import pytest

from edge.config.store import StoreOptions
from edge.keys import sharing
from edge.keys.key_store import KeysUnchanged, list_keys, merge_names, revoke_keys
from edge.keys.names import read_names
from edge.store.connection import StoreFailure
from edge.store.settings import StorePlan, StoreSettings

ALICE = {"tenant": "alice", "sha256": "a" * 64}
BOB = {"tenant": "bob", "sha256": "b" * 64}


class Store:
    refusal = "it is a replica"

    def __init__(self, folder):
        self.folder = folder
        self.fields = {}
        self.is_read_only = False

    def gateway(self, name, keys=(), imported=None, secret=b"s", prefix="praxis"):
        import_file = None if imported is None else str(self._write(f"{name}.import", imported))
        options = StoreOptions.model_construct(key_prefix=prefix, keys_import_file=import_file)
        return sharing.SharedKeys(StorePlan(StoreSettings(options, None, secret)), self._write(name, keys))

    def _write(self, name, keys):
        (self.folder / name).write_text(json.dumps({"keys": keys}))
        return self.folder / name

    async def execute(self, commands):
        match commands:
            case [("EVAL", script, 1, _)] if "HVALS" in script:
                return [b"\n".join(self.fields.values())]
            case [("EVAL", _, 1, _)]:
                return [self.fields.get("stamp", b"")]
            case [("HSET", _, "stamp", stamp, *pairs)] if not self.is_read_only:
                self.fields.update(zip(pairs[::2], pairs[1::2], strict=True), stamp=stamp.encode())
                return [len(pairs) // 2]
        return [None]

    async def close(self):
        pass


@pytest.fixture
def store(tmp_path, monkeypatch):
    made = Store(tmp_path)
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr(sharing, "StoreConnection", lambda _: made)
    return made


def tenants(gateway):
    return sorted(key.tenant for key in list_keys(gateway.file))


async def test_keys_and_names_spread_and_a_revocation_beats_an_old_copy(store):
    first, second = store.gateway("first", [ALICE]), store.gateway("second", [BOB])
    merge_names(first.file, {ALICE["sha256"]: "laptop"})
    for gateway in (first, second, first):
        assert await gateway.sync(is_new=True) == []
    assert tenants(first) == tenants(second) == ["alice", "bob"]
    assert revoke_keys(second.file, "alice", "laptop") == 1
    before = await first.stamp()
    await second.sync()
    assert await first.stamp() != before
    store.fields["stamp"] = b"0"  # so that it is read before the records
    for gateway in (first, store.gateway("restored", [ALICE])):
        assert await gateway.sync() == []
        assert (tenants(gateway), gateway.revoked) == (["bob"], {b"\xaa" * 32})
    assert await first.stamp() == b"0"
    assert tenants(store.gateway("first", [ALICE, BOB])) == ["bob"]


@pytest.mark.parametrize("difference", [{"secret": b"other"}, {"prefix": "other"}])
async def test_a_record_with_another_signature_grants_nothing(store, difference):
    await store.gateway("other", [BOB], **difference).sync()
    gateway = store.gateway("ours", [ALICE])
    with pytest.raises(sharing.OtherSecret):
        await gateway.sync(is_new=True)
    for (warning,) in (await gateway.sync(), await gateway.sync(is_new=True)):
        assert "ignoring 1 of the records" in warning
    assert gateway.has_other_secret
    assert tenants(gateway) == ["alice"]


async def test_a_later_releases_records_grant_nothing(store):
    gateway = store.gateway("ours")
    limited = json.dumps(ALICE | {"addresses": ["192.0.2.0/24"]})
    await gateway._send([f"key {limited}", f"invited {json.dumps(BOB)}", f"suspended {json.dumps(BOB)}"])
    (warning,) = await gateway.sync()
    assert ("ignoring 1 of" in warning, tenants(gateway)) == (True, [])
    assert not gateway.has_other_secret


@pytest.mark.parametrize(
    ("own", "imported", "said"),
    [([], [ALICE], ""), ([ALICE | {"models": ["m"]}], None, "other settings"), ([ALICE], [ALICE | {"tenant": "eve"}], "keeps the settings"), ([], "broken", "is invalid")],
)  # fmt: skip
async def test_a_known_key_keeps_its_settings(store, own, imported, said):
    await store.gateway("first", [ALICE]).sync()
    gateway = store.gateway("second", own, imported)
    assert [said in warning for warning in await gateway.sync()] == [True] * bool(said)
    assert [key.model_dump(exclude_none=True) for key in list_keys(gateway.file)] == (own or [ALICE])


async def test_an_import_does_not_bring_a_revoked_key_back(store):
    gateway = store.gateway("ours", [ALICE], imported=[ALICE, BOB])
    revoke_keys(gateway.file, "alice")
    merge_names(gateway.import_file, {BOB["sha256"]: "east"})
    (warning,) = await gateway.sync()
    assert ("remove the revoked key aaaaaaaa" in warning, tenants(gateway)) == (True, ["bob"])
    assert read_names(gateway.file) == {BOB["sha256"]: "east"}


@pytest.mark.parametrize("ending", ["revoke", "delete .seen", "lose the key file", "put the line back"])
async def test_a_key_that_leaves_the_file_stays_out_and_revokes_nothing(store, ending):
    await store.gateway("ours", [ALICE, BOB]).sync()
    ours, other = store.gateway("ours", [BOB]), store.gateway("other")
    for gateway in (ours, ours, other):
        await gateway.sync()
    assert (tenants(ours), tenants(other)) == (["bob"], ["alice", "bob"])
    if ending == "revoke":
        assert revoke_keys(ours.file, "alice", "aaaaaaaa") == 1
    elif ending == "put the line back":
        store.gateway("ours", [ALICE, BOB])
    else:
        (store.folder / ("ours.seen" if ending == "delete .seen" else "ours")).unlink()
    for gateway in (ours, other):
        await gateway.sync()
        assert tenants(gateway) == (["bob"] if ending == "revoke" else ["alice", "bob"])


@pytest.mark.parametrize("has_store", [True, False])
async def test_a_key_that_leaves_the_import_file_stays_out_until_it_returns(store, has_store):
    gateway = store.gateway("ours", imported=[ALICE, BOB])
    for imported, accepted in (
        ([ALICE, BOB], 2),
        ("broken", 2),
        ([BOB], 1),
        ("broken", 1),
        ([ALICE, BOB], 2),
    ):
        gateway.import_file.write_text(json.dumps({"keys": imported}))
        if imported == [BOB] and not has_store:
            gateway.drop_unimported()
        else:
            await gateway.sync()
        assert len(tenants(gateway)) == accepted, imported


async def test_every_revocation_is_sent_or_the_exchange_fails(store):
    gateway = store.gateway("ours")
    (store.folder / "ours.revoked").write_text("".join(f"{number:064}\n" for number in range(1001)))
    store.is_read_only = True
    with pytest.raises(StoreFailure):
        await gateway.sync()
    store.is_read_only = False
    await gateway.sync()
    assert len(store.fields.keys() - {"stamp"}) == 1001


@pytest.mark.parametrize(("tenant", "key_id"), [("alice", "bbbbbbbb"), ("bob", "aaaaaaaa")])
def test_a_key_is_not_revoked_under_another_tenants_name(store, tenant, key_id):
    with pytest.raises(KeysUnchanged, match="no key with this ID"):
        revoke_keys(store.gateway("ours", [ALICE, BOB]).file, tenant, key_id)
