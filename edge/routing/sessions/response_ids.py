"""Encode the serving provider in Responses API IDs, so that any edge can route a follow-up request.

The IDs are encrypted, and edges need no shared state to read them.

`ID = "resp_g1_" base64url(AES-SIV(provider tag, provider's ID, " ", model; associated data: the tenant))`

With static candidates, a newline and the marks of `edge.routing.sessions.moved_providers` follow the model.

An item's ID keeps its own kind, as in "msg_g1_", and has "item" as further associated data. AES-SIV (RFC
5297) is deterministic, so a response has the same ID in every event and at every edge.
"""

import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterable
from contextlib import suppress
from hashlib import sha256
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from edge.routing.sessions.affinity import AffinitySecret, lp
from grid.contract.overlay import Candidate
from praxis_frozen import Frozen

PREFIX: Final = "resp_g1_"
ITEM_MARK: Final = "_g1_"
ITEM_ID_FIELDS: Final = ("id", "approval_request_id")
"""The JSON fields of a Responses API item whose values are item IDs."""
_KIND: Final = re.compile(r"[a-z]{1,16}(?=_)").match
is_item_id: Final = re.compile(r"[a-z]{1,16}" + ITEM_MARK).match
_TAG_BYTES: Final = 8
_ID: Final = r"[A-Za-z0-9][A-Za-z0-9_=.:-]{0,2047}"
is_path_safe: Final = re.compile(_ID).fullmatch
match_path: Final = re.compile(
    rb"(?!/v1/models/)(?P<base>.*?/responses)"
    rb"(?:/(?:compact|input_tokens)|/(?P<id>%b)(?P<action>/cancel|/input_items)?)?/?" % _ID.encode()
).fullmatch
"""Match a path of the Responses API. `id` is None unless the path names a stored response."""


class StoredResponse(Frozen):
    """The decrypted content of a Responses API ID, which says where a response or an item is stored.

    `provider` is a `provider_tag`, `id` is that provider's own ID for it, and `model` is the model's name.
    `marks` help to find the provider after the configuration has changed.
    """

    provider: bytes
    id: str
    model: str
    marks: tuple[str, ...] = ()


def provider_tag(candidate: Candidate) -> bytes:
    """Return the short hash that identifies a candidate's provider inside a response ID.

    It ignores the model, because a conversation may change its model.
    """
    return cluster_tag(candidate.site, candidate.cluster_names[0])


def cluster_tag(site: str, cluster: str) -> bytes:
    """Return the tag that response IDs carry for the provider behind *cluster* at *site*."""
    return sha256(lp(site.encode()) + lp(cluster.encode())).digest()[:_TAG_BYTES]


class ResponseIdCodec:
    """Converts between providers' Responses API IDs and the encrypted IDs that clients see.

    It encrypts with the first secret, and decrypts with any of them.
    """

    def __init__(self, secrets: Iterable[AffinitySecret]) -> None:
        self._ciphers = [AESSIV(secret.sign(lp(b"praxis-response-id-v1"))) for secret in secrets]

    def encode(self, stored: StoredResponse, tenant: str) -> str:
        return PREFIX + self._seal(stored, [lp(tenant.encode())])

    def encode_item(self, stored: StoredResponse, tenant: str) -> str:
        kind = _KIND(stored.id)  # clients tell items apart by it
        return (kind[0] if kind else "item") + ITEM_MARK + self._seal(stored, [lp(tenant.encode()), b"item"])

    def decode(self, public_id: str, tenant: str) -> StoredResponse | None:
        """Decrypt a response ID, or return None if it was not issued to *tenant*."""
        return self._open(public_id, [lp(tenant.encode())]) if public_id.startswith(PREFIX) else None

    def decode_item(self, public_id: str, tenant: str) -> StoredResponse | None:
        return self._open(public_id, [lp(tenant.encode()), b"item"])

    def _seal(self, stored: StoredResponse, associated: list[bytes]) -> str:
        text = "\n".join((f"{stored.id} {stored.model}", *stored.marks))
        plain = stored.provider + text.encode()
        return urlsafe_b64encode(self._ciphers[0].encrypt(plain, associated)).decode().rstrip("=")

    def _open(self, public_id: str, associated: list[bytes]) -> StoredResponse | None:
        if not is_path_safe(public_id):
            return None
        for cipher in self._ciphers:
            with suppress(InvalidTag, ValueError):
                sealed = urlsafe_b64decode(public_id.partition(ITEM_MARK)[2] + "==")
                plain = cipher.decrypt(sealed, associated)
                names, *marks = plain[_TAG_BYTES:].decode().split("\n")
                own_id, _, model = names.partition(" ")
                if not is_path_safe(own_id):  # never issued: under a public key, anyone can seal any text
                    return None
                return StoredResponse(plain[:_TAG_BYTES], own_id, model, tuple(marks))
        return None
