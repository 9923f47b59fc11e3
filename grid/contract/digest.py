"""Compute overlay content digests and candidate ids.

`content_digest` covers the fields that affect routing. It excludes timestamps, the revision and each `score`,
so metric noise that keeps the order keeps the digest. It hashes the JSON as received, including unknown
fields.

`stable_id` identifies a candidate regardless of rank. Its parts are length-prefixed because names may contain
any separator (model names contain slashes).
"""

import hashlib
from collections.abc import Mapping

from grid.contract.canonical import canonical

PREFIX = "sha256:"
_COVERED = ("candidates", "consumer", "grid_id", "network")
_UNCOVERED_OF_CANDIDATE = "score"


def content_digest(document: Mapping[str, object]) -> str:
    """Hash the routing fields of a v1alpha2 document. Raises ValueError if they have no canonical JSON."""
    covered = {name: document[name] for name in _COVERED if name in document}
    candidates = covered.get("candidates")
    if isinstance(candidates, list):
        covered["candidates"] = [_without_score(candidate) for candidate in candidates]
    return sha256(canonical(covered))


def stable_id(kind: str, name: str, site: str, cluster: str) -> str:
    """Hash a candidate's identity: each part as an 8-byte big-endian length and UTF-8 bytes."""
    parts = [part.encode() for part in (kind, name, site, cluster)]
    return sha256(b"".join([len(part).to_bytes(8, "big") + part for part in parts]))


def sha256(data: bytes) -> str:
    """Return the digest as `sha256:` and 64 lower-case hex digits."""
    return PREFIX + hashlib.sha256(data).hexdigest()


def _without_score(candidate: object) -> object:
    if not isinstance(candidate, Mapping) or _UNCOVERED_OF_CANDIDATE not in candidate:
        return candidate
    return {name: value for name, value in candidate.items() if name != _UNCOVERED_OF_CANDIDATE}
