"""Checkpoints round-trip, and invalid text reads as empty."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.mesh.checkpoint import decode_checkpoint, encode_checkpoint
from grid.swim.messages import Lane
from grid.swim.node import EMPTY_CHECKPOINT, NodeCheckpoint

FULL = NodeCheckpoint(7, {Lane.STATE: 41, Lane.CERT: 2}, ("10.0.0.1:7946", "[::1]:7946"))
TEXT = (
    '{"version":1,"incarnation":7,"revisions":{"state":41,"cert":2},"peers":["10.0.0.1:7946","[::1]:7946"]}'
)


def test_checkpoint_encoding() -> None:
    assert encode_checkpoint(FULL) == TEXT
    assert decode_checkpoint(TEXT) == FULL
    assert decode_checkpoint(encode_checkpoint(EMPTY_CHECKPOINT)) == EMPTY_CHECKPOINT


@pytest.mark.parametrize(
    ("text", "memory"),
    [
        pytest.param("", EMPTY_CHECKPOINT, id="nothing"),
        pytest.param(TEXT.replace('"version":1', '"version":2'), EMPTY_CHECKPOINT, id="another version"),
        pytest.param(TEXT.replace("7,", "-7,", 1), EMPTY_CHECKPOINT, id="an incarnation below nought"),
        pytest.param(
            TEXT.replace("state", "later"),
            NodeCheckpoint(7, {Lane.CERT: 2}, FULL.peers),
            id="an unknown lane",
        ),
        pytest.param(
            TEXT.replace("[::1]:7946", "nowhere"),
            NodeCheckpoint(7, FULL.revisions, FULL.peers[:1]),
            id="a bad peer",
        ),
        pytest.param(TEXT.replace("{", '{"later":1,', 1), FULL, id="an unknown field"),
    ],
)
def test_checkpoint_decoding(text: str, memory: NodeCheckpoint) -> None:
    assert decode_checkpoint(text) == memory


@given(st.text())
def test_any_text_is_read(text: str) -> None:
    assert isinstance(decode_checkpoint(text), NodeCheckpoint)
