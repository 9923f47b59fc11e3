"""A remembered digest is used only for a file that cannot have changed."""

import hashlib
import json
import os

import pytest

from forge.host import digest_cache
from forge.host.digest_cache import FILE, LARGE, DigestCache


@pytest.fixture
def large(tmp_path):
    (path := tmp_path / "large").write_bytes(b"a" * LARGE)
    return path


def remembered(path):
    cache = DigestCache(path.parent)
    assert cache.digest(path) == hashlib.sha256(path.read_bytes()).hexdigest()
    cache.save()
    return (path.parent / FILE).exists()


def test_an_edit_is_seen_although_size_and_modification_time_stay(large, monkeypatch):
    monkeypatch.setattr(digest_cache, "_SETTLED_S", -1)
    before = large.stat()
    assert remembered(large)
    stored = large.parent / FILE
    stored.write_text(json.dumps(dict.fromkeys(json.loads(stored.read_text()), "from the cache")))
    assert DigestCache(large.parent).digest(large) == "from the cache"
    while large.stat().st_ctime_ns == before.st_ctime_ns:
        large.write_bytes(b"b" * LARGE)
        os.utime(large, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert remembered(large)
    stored.write_text("[damaged")
    assert remembered(large)


def test_a_small_or_just_written_file_is_not_remembered(large, monkeypatch):
    monkeypatch.setattr(digest_cache, "_SETTLED_S", 3600)
    assert not remembered(large)
    monkeypatch.setattr(digest_cache, "_SETTLED_S", -1)
    large.write_bytes(b"a password")
    assert not remembered(large)
