"""Keep a key file in step with those of the other gateways of a store.

Keys and revocations are two sets that only grow, and a revocation beats its key. So the order of events, the
clocks and the age of a copy do not matter. Every gateway has both sets on disk, where requests are checked,
and sends the store whatever it lacks.

The hash `PREFIX:keys` has a record under each signature: `SIGNATURE key JSON`, `SIGNATURE revoked SHA256`,
`SIGNATURE name SHA256 NAME`, `SIGNATURE users SHA256 HEADER` or `SIGNATURE limits JSON`. A signature is an
HMAC with a secret that the store never sees. The field `stamp` changes with every write.

Limits are written before keys, both on disk and in the store, so that no key arrives without them. The hash
`PREFIX:gateways` has the time at which each gateway with limits was last heard from.
"""

import asyncio
import hmac
import json
import secrets
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import msgspec
from pydantic import ValidationError

from edge.config.limits import NO_LIMITS
from edge.filters.api_key_auth.options import ApiKey
from edge.filters.api_key_auth.people import read_user_headers
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.keys.key_store import KeysUnchanged, list_keys, merge_keys, merge_names, merge_user_headers
from edge.keys.names import parse_names, read_names
from edge.keys.shared_limits import Author, SharedLimits
from edge.limits.documents import Document
from edge.store.connection import StoreConnection, StoreFailure
from edge.store.settings import Arguments, StorePlan

_PAGE: Final = 500
_STAMP: Final = "return redis.call('HGET', KEYS[1], 'stamp') or ''"
_RECORDS: Final = r"return table.concat(redis.call('HVALS', KEYS[1]), '\n')"
# A gateway that the store has never heard from, as after a loss of its data, counts as heard from now.
_KEEP_ALIVE: Final = """
local now, ages = tonumber(redis.call('TIME')[1]), {}
for at = 2, #ARGV do
  redis.call(ARGV[at] == ARGV[1] and 'HSET' or 'HSETNX', KEYS[1], ARGV[at], now)
  ages[at - 1] = math.floor(now - (tonumber(redis.call('HGET', KEYS[1], ARGV[at])) or 0))
end
return table.concat(ages, ' ')
"""


class OtherSecret(KeysUnchanged):
    """A new gateway can verify none of the API keys or revocations in the store.

    It probably has a different `keys_secret_file` from the gateways that signed them.
    """


@dataclass(slots=True)
class _Stored:
    """The API keys, revocations and key names that were read from the store.

    Attributes:
        keys: The entries with a valid signature.
        revoked: The SHA-256 of each key whose revocation has a valid signature.
        names: The names of keys, by their SHA-256.
        user_headers: The header that names the person, by the SHA-256 of each key that several people use.
        documents: The gateways' limits, by the signature of each record.
        ignored: The number of records with an invalid signature, or with a key that this release cannot read.
    """

    keys: list[ApiKey] = field(default_factory=list)
    revoked: set[str] = field(default_factory=set)
    names: dict[str, str] = field(default_factory=dict)
    user_headers: dict[str, str] = field(default_factory=dict)
    documents: dict[bytes, Document] = field(default_factory=dict)
    ignored: int = 0


class SharedKeys:
    """Syncs one key file with the store.

    Attributes:
        plan: The store's settings.
        file: The key file.
        import_file: A read-only key file. Its keys are added only together with the store's revocations.
        limits: The documents of all gateways' limits.
        revoked: The digests of the revoked keys in the store, even if the file could not be written.
        has_other_secret: True if, at the last sync, the store had records signed with another secret.
    """

    def __init__(self, plan: StorePlan, file: Path, author: Author | None = None) -> None:
        if plan.settings.keys_secret is None:
            raise ValueError("the store does not share keys")
        self.plan = plan
        self.file = file
        import_file = plan.settings.options.keys_import_file
        self.import_file = None if import_file is None else Path(import_file)
        self.limits = SharedLimits(file, author)
        self.revoked: set[bytes] = set()
        self.has_other_secret = False
        self._secret = plan.settings.keys_secret
        self._key = plan.key("keys")
        self._connection = StoreConnection(plan.settings)

    async def stamp(self) -> object:
        """Return the store's change marker, which gets a new random value whenever key records are written.

        Raises StoreFailure if the store cannot be read.
        """
        return await self._call(("EVAL", _STAMP, 1, self._key))

    async def sync(self, *, is_new: bool = False, sends_keys: bool = True) -> list[str]:
        """Merge limits, keys and revocations between the file and the store, and return warnings.

        New keys stay here without *sends_keys*, and while the gateway has not loaded an edit of its file,
        which may have their limits.

        If the gateway *is_new* and can verify none of the store's keys or revocations, this raises
        OtherSecret.
        Any other gateway goes on, since it may be the first to get a new secret. Also raises StoreFailure or
        KeysUnchanged.
        """
        stored = await asyncio.to_thread(self._verify, await self._call(("EVAL", _RECORDS, 1, self._key)))
        if is_new and stored.ignored and not stored.keys and not stored.revoked:
            raise OtherSecret(
                f"no record in {self._key.decode()} has this gateway's signature: copy the other gateways' "
                "store.keys_secret_file, or delete that key in the store if you have replaced the secret"
            )
        self.revoked.update(map(bytes.fromhex, stored.revoked))
        await asyncio.to_thread(self.limits.merge, stored.documents.values())
        warnings = []
        try:
            imported, imported_headers = await asyncio.to_thread(self._read_imported)
        # A broken import file must not stop the sync, or a key that another gateway has revoked would keep
        # working here.
        except KeysUnchanged as unusable:
            imported, imported_headers = None, {}
            warnings.append(str(unusable))
        user_headers = await asyncio.to_thread(
            merge_user_headers, self.file, stored.user_headers | imported_headers
        )
        offered = (imported or []) + stored.keys
        keys, revoked = await asyncio.to_thread(
            merge_keys, self.file, offered, stored.revoked, _hashes(imported)
        )
        await self._exchange_documents(stored.documents)
        missing = [f"revoked {digest}" for digest in revoked - stored.revoked]
        missing += [
            f"users {each} {user_headers[each]}" for each in user_headers.keys() - stored.user_headers
        ]
        missing += await asyncio.to_thread(self._merge_names, stored.names)
        known = {key.sha256: key for key in stored.keys}
        for key in keys:
            if key.sha256 not in known:
                if sends_keys and not self.limits.is_behind:
                    missing.append(f"key {json.dumps(key.model_dump(exclude_none=True), sort_keys=True)}")
            elif key != known[key.sha256]:
                warnings.append(f"key {key.id} has other settings at other gateways: revoke and replace it")
        in_force = {key.sha256: key for key in keys}
        for key in imported or ():
            if key.sha256 in revoked:
                warnings.append(
                    f"remove the revoked key {key.id} from {self.import_file}: a gateway that reads that "
                    "file without sharing, as after a rollback, accepts it"
                )
            elif in_force.get(key.sha256, key) != key:
                warnings.append(
                    f"key {key.id} keeps the settings that it was imported with: revoke and replace it"
                )
        for start in range(0, len(missing), _PAGE):
            await self._send(missing[start : start + _PAGE])
        if stored.ignored:
            warnings.append(
                f"ignoring {stored.ignored} of the records in {self._key.decode()}: gateways with another "
                "store.keys_secret_file get neither these keys nor their revocations"
            )
        return warnings

    async def keep_alive(self) -> dict[str, int]:
        """Tell the store that this gateway runs, and return the seconds since it heard from each with limits.

        Raises StoreFailure or KeysUnchanged.
        """
        documents = self.limits.known.documents
        gateways = [gateway for gateway, document in documents.items() if document.limits != NO_LIMITS]
        ages = b""
        if gateways:
            ages = await self._call(
                ("EVAL", _KEEP_ALIVE, 1, self.plan.key("gateways"), self.limits.own_id, *gateways)
            )
        silent_for_s = dict(zip(gateways, map(int, ages.split()), strict=True))
        await asyncio.to_thread(self.limits.note_silence, silent_for_s)
        return silent_for_s

    async def send_documents(self, documents: list[Document]) -> None:
        await self._send([f"limits {document.encode().decode()}" for document in documents])

    def drop_unimported(self) -> None:
        """Remove the keys that have left the import file, without the store. Raises KeysUnchanged."""
        if self.import_file is not None and self.file.exists():
            merge_keys(self.file, [], set(), _hashes(list_keys(self.import_file)))

    async def _exchange_documents(self, stored: dict[bytes, Document]) -> None:
        """Send the documents that the store lacks, and then delete the records that they replace."""
        latest = self.limits.known.documents
        held = list(stored.values())
        missing = [document for document in latest.values() if document not in held]
        if missing:
            await self.send_documents(missing)
        replaced = [signature for signature, each in stored.items() if each != latest[each.gateway]]
        if replaced:
            await self._call(("HDEL", self._key, *replaced))

    async def close(self) -> None:
        await self._connection.close()

    def _read_imported(self) -> tuple[list[ApiKey] | None, dict[str, str]]:
        """Return the import file's keys, and the headers that name the people behind them."""
        if self.import_file is None:
            return None, {}
        try:
            return list_keys(self.import_file), read_user_headers(self.import_file, SecretReader())
        except FilterConfigError as unusable:
            raise KeysUnchanged(unusable.why) from None

    def _merge_names(self, stored: dict[str, str]) -> list[str]:
        """Add the key names from the store and from the import file to the local `.names` file.

        Returns the name records that the store lacks, for the caller to send.
        """
        imported = {} if self.import_file is None else read_names(self.import_file)
        names = merge_names(self.file, stored | imported)
        return [f"name {digest} {name}" for digest, name in names.items() if digest not in stored]

    def _sign(self, record: bytes) -> bytes:
        return hmac.new(self._secret, self._key + b" " + record, "sha256").hexdigest().encode()

    def _verify(self, records: bytes) -> _Stored:
        stored = _Stored()
        self.has_other_secret = False
        for line in sorted(records.split(b"\n")):
            signature, _, record = line.partition(b" ")
            kind, _, value = record.partition(b" ")
            if not record:  # the stamp
                continue
            if not hmac.compare_digest(signature, self._sign(record)):
                stored.ignored += 1
                self.has_other_secret = True
            elif kind == b"revoked":
                stored.revoked.add(value.decode())
            elif kind == b"name":
                stored.names |= parse_names(value)
            elif kind == b"users":
                digest, _, header = value.decode().partition(" ")
                stored.user_headers[digest] = header
            elif kind == b"limits":
                try:
                    stored.documents[signature] = msgspec.json.decode(value, type=Document)
                except msgspec.MsgspecError:  # a later release's document
                    stored.ignored += 1
            elif kind == b"key":
                try:
                    stored.keys.append(ApiKey.model_validate_json(value))
                except ValidationError:  # a later release's key, whose limits this one cannot enforce
                    stored.ignored += 1
        return stored

    async def _send(self, records: list[str]) -> None:
        command: list[bytes | str] = ["HSET", self._key, "stamp", secrets.token_hex(8)]
        for record in map(str.encode, records):
            signature = self._sign(record)
            command += signature, signature + b" " + record
        await self._call(command)

    async def _call(self, command: Arguments) -> bytes:
        (reply,) = await self._connection.execute([command])
        if reply is None:
            # After a Redis failover, this connection may lead to a replica that refuses writes. Connecting
            # again reaches the new primary.
            await self.close()
            raise StoreFailure("write_refused", self._connection.refusal)
        return reply if isinstance(reply, bytes) else b""


def _hashes(keys: list[ApiKey] | None) -> set[str] | None:
    return None if keys is None else {key.sha256 for key in keys}
