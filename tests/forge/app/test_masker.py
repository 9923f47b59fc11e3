"""A log's tail shows no secret, however it is cut or coloured."""

import pytest

from forge.app.masker import Masker
from forge.spec.redaction.origins import KnownValues
from forge.spec.redaction.values import MASK


@pytest.mark.parametrize(
    ("lines", "shown"),
    [
        (["a correct-horse b"], f"a {MASK} b"),
        (["correct\x1b[1m-horse\x1b[0m\r"], MASK),
        (["MIIEvQIBADAN", "-----END PRIVATE KEY-----", "next"], f"{MASK}\nnext"),
        (["x" * 1990 + " correct-horse " + "y" * 99], ("x" * 1990 + f" {MASK} " + "y" * 99)[:2000] + "…"),
        (["a\u202eb\x00\tc"], "a\ufffdb\ufffd\tc"),
    ],
    ids=["plain", "coloured", "key-without-its-start", "at-the-cut", "control-characters"],
)
def test_a_log_is_masked(lines, shown):
    masker = Masker()
    masker.log(lines)
    masker.learn(KnownValues({b"correct-horse"}))
    masker.learn(KnownValues({b"its-successor"}))
    assert masker.log(lines) == shown
