"""Decide which document each gateway publishes, and which ones no running gateway stands behind. No I/O.

A document has the limits of one gateway's file. It never expires, because stopping a gateway must not lift a
limit elsewhere. Only a later one under the same ID replaces it.
"""

from collections.abc import Collection, Iterable, Mapping
from hashlib import sha256
from typing import Final

import msgspec
from msgspec.structs import replace

from edge.config.limits import NO_LIMITS, Limits

SILENT_AFTER_S: Final = 180
"""The seconds without a sign of life after which a gateway counts as gone."""

_ID_LENGTH: Final = 12


class Document(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The limits that one gateway's file states.

    Attributes:
        gateway: The gateway's ID.
        counter: Rises with each change.
        source: The host and the file when the limits last changed, for messages.
    """

    gateway: str
    counter: int
    source: str
    limits: Limits

    @property
    def label(self) -> str:
        return f"{self.source} ({self.gateway})"

    def encode(self) -> bytes:
        return msgspec.json.encode(self, order="sorted")

    @property
    def digest(self) -> str:
        return sha256(self.encode()).hexdigest()


class Authorship(msgspec.Struct, frozen=True):
    """The ID under which a gateway publishes, and the digest of the last document that it wrote."""

    gateway: str
    digest: str = ""


class Known(msgspec.Struct, frozen=True):
    """All that a gateway knows about the limits of its store.

    Attributes:
        documents: The latest document of each gateway, by its ID.
        silent: The IDs of the gateways that the store has not heard from for three minutes.
        authors: What the gateways that use this key file have written, by the ID that each had first.
    """

    documents: dict[str, Document] = {}
    silent: tuple[str, ...] = ()
    authors: dict[str, Authorship] = {}

    def current_id(self, first_id: str) -> str:
        return self.authors.get(first_id, Authorship(first_id)).gateway


def derive_id(*parts: object) -> str:
    return sha256(repr(parts).encode()).hexdigest()[:_ID_LENGTH]


def receive(known: Known, documents: Iterable[Document]) -> Known:
    """Return *known* with the latest document of each gateway. The order of arrival does not matter."""
    latest = dict(known.documents)
    for document in documents:
        before = latest.get(document.gateway, document)
        latest[document.gateway] = max(before, document, key=lambda each: (each.counter, each.encode()))
    return replace(known, documents=latest)


def publish(known: Known, first_id: str, source: str, limits: Limits) -> Known:
    """Return *known* with a document that has the *limits* of this gateway's file.

    Somebody else may have written under the gateway's ID: a clone of its disk, `praxis-edge forget`, or the
    gateway itself before a backup was restored. That document stays, and the gateway takes a new ID.
    """
    author = known.authors.get(first_id, Authorship(first_id))
    gateway = author.gateway
    document = known.documents.get(gateway)
    if document is not None and document.digest != author.digest and document.limits != limits:
        while gateway in known.documents:
            gateway = derive_id(gateway)
        document = None
    if document is None and limits == NO_LIMITS:
        author = Authorship(gateway)
        return known if gateway == known.current_id(first_id) else _with_author(known, first_id, author)
    if document is None or document.limits != limits:
        document = Document(gateway, 1 if document is None else document.counter + 1, source, limits)
    return _with_author(receive(known, [document]), first_id, Authorship(gateway, document.digest))


def _with_author(known: Known, first_id: str, author: Authorship) -> Known:
    return replace(known, authors=known.authors | {first_id: author})


def note_silence(known: Known, silent_for_s: Mapping[str, int]) -> Known:
    """Return *known* with the gateways that are silent, given the seconds since each was last heard."""
    silent = [gateway for gateway, seconds in silent_for_s.items() if seconds >= SILENT_AFTER_S]
    return replace(known, silent=tuple(sorted(silent)))


def forgotten(document: Document) -> Document:
    """Return the empty document that replaces *document*. Deleting it would let a cache bring it back."""
    return replace(document, counter=document.counter + 1, limits=NO_LIMITS)


def peers_of(known: Known, first_id: str) -> list[Document]:
    """Return the other gateways' documents that state a limit."""
    own = known.current_id(first_id)
    others = [document for gateway, document in sorted(known.documents.items()) if gateway != own]
    return [document for document in others if document.limits != NO_LIMITS]


def abandoned(peers: Collection[Document], silent: Collection[str], own: Limits) -> list[Document]:
    """Return the documents of *silent* gateways that equal neither a running peer's nor this one's *own*."""
    running = [own, *(each.limits for each in peers if each.gateway not in silent)]
    return [each for each in peers if each.gateway in silent and each.limits not in running]
