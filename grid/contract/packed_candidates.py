"""Compress and decompress the candidates that do not fit in an overlay's plain `candidates` list.

The list holds at most 1,024 candidates, and the field `packed_candidates` holds the rest. That field's digest
is stored in the overlay's `consumer` object, so the overlay's content digest covers it.

Decompressed, the field has one JSON object per line. Each has one full `candidate`, and in `alike` the name
and rank of every candidate that differs from it only in those two. A provider's models therefore cost little
more than their names.
"""

import dataclasses
import io
import json
from collections.abc import Iterable, Iterator
from itertools import islice
from operator import attrgetter

from grid.contract import fields
from grid.contract.candidates import check_distinct, strict
from grid.contract.digest import sha256, stable_id
from grid.contract.overlay import MAX_ALL_CANDIDATES, Candidate, PackedCandidates, is_identifier
from grid.contract.packing import pack, unpack
from grid.contract.reasons import OverlayRejected, RejectReason
from grid.contract.strict_json import decode
from grid.contract.write import routed_text

_SHARED = [
    each.name
    for each in dataclasses.fields(Candidate)
    if each.name not in {"name", "rank", "stable_id", "score"}
]
_shared_values = attrgetter(*_SHARED)
_PER_LINE = 1_024  # keeps a line within the limits of `decode`


def pack_candidates(candidates: Iterable[Candidate]) -> PackedCandidates:
    """Compress candidates that do not fit in an overlay's list, leaving out their scores.

    Candidates that differ only in name and rank are grouped on one line.
    """
    groups: dict[object, list[Candidate]] = {}
    for candidate in candidates:
        groups.setdefault(_shared_values(candidate), []).append(candidate)
    lines = []
    for group in groups.values():
        for at in range(0, len(group), _PER_LINE):
            alike = {each.name: each.rank for each in group[at + 1 : at + _PER_LINE]}
            ranks = json.dumps(alike, ensure_ascii=False, separators=(",", ":"))
            lines.append(f'{{"candidate":{routed_text(group[at])},"alike":{ranks}}}\n')
    data = "".join(lines).encode()
    ordered = tuple([each for group in groups.values() for each in group])
    return PackedCandidates(ordered, pack(data), sha256(data), len(data))


def read_packed(
    document: fields.Json, consumer: fields.Json, listed: tuple[Candidate, ...]
) -> PackedCandidates | None:
    """Parse and verify a document's compressed candidates, or return None if it has none.

    Raises OverlayRejected.
    """
    if "packed_candidates" not in document and "packed_digest" not in consumer:
        return None
    text = fields.text(fields.required(document, "packed_candidates"), "packed_candidates")
    try:
        data = unpack(text)
    except ValueError as error:
        raise OverlayRejected(RejectReason.MALFORMED_STRUCTURE, f"packed_candidates {error}") from None
    digest = sha256(data)
    if fields.required(consumer, "packed_digest") != digest:
        raise OverlayRejected(RejectReason.DIGEST_MISMATCH, "packed_digest")
    room = MAX_ALL_CANDIDATES - len(listed)
    found = tuple(islice((each for line in io.BytesIO(data) for each in _read_line(line)), room + 1))
    if len(found) > room:
        raise OverlayRejected(RejectReason.TOO_MANY_CANDIDATES, f"more than {MAX_ALL_CANDIDATES} candidates")
    check_distinct(listed + found)
    return PackedCandidates(found, text, digest, len(data))


def _read_line(line: bytes) -> Iterator[Candidate]:
    group = fields.mapping(decode(line), "a packed line")
    first = strict(fields.mapping(fields.required(group, "candidate"), "candidate"), 0)
    yield first
    shared = dict(zip(_SHARED, _shared_values(first), strict=True))
    alike = fields.mapping(fields.required(group, "alike"), "alike")
    for name, rank in alike.items():
        if not is_identifier(name):
            raise OverlayRejected(RejectReason.INVALID_IDENTIFIER, "name")
        yield Candidate(
            name=name,
            rank=fields.counting({"rank": rank}, "rank", RejectReason.INVALID_RANK, least=0),
            stable_id=stable_id(first.kind, name, first.site, first.cluster),
            **shared,
        )
