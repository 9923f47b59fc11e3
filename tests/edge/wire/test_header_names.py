"""A normalised name does not depend on the names before it."""

from __future__ import annotations

import random

from edge.wire.header_names import HeaderNames


def test_any_order_gives_the_same_names_before_and_after_the_cache_is_full() -> None:
    names, chance = HeaderNames(), random.Random(1)
    usual = [b"Host", b"HOST", b"Hos", b"X-Model", b"X_Model", b"X" * 65, b"X_" * 40]
    for n in range(30_000):
        sent = chance.choice(usual) if n % 5 else b"X-%d" % n
        assert names.normalise(sent) == (b"" if b"_" in sent else sent.lower())
    assert len(names._known) == 4096
