"""Only a valid overlay replaces the last known good one."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.contract.overlay import Scope
from grid.contract.reasons import RejectReason
from grid.sync.state import (
    SyncOutcome,
    SyncState,
    SyncStep,
    check_drift,
    initial_state,
    on_delete,
    on_document,
)
from tests.kit.overlays import GENERATED_AT_S, candidate, document, encoded

SCOPE = Scope("production", "edge-us-east", "edge-us-east")
GOOD = encoded(document())
NEXT = encoded(document([candidate(fresh=False)], revision=43, generated_at="2026-07-25T12:00:01Z"))
NOW = GENERATED_AT_S + 5


def step(text: str | bytes | None, state: SyncState | None = None) -> SyncStep:
    text = text.decode() if isinstance(text, bytes) else text
    return on_document(state or SyncState(), text, SCOPE, NOW)


def test_a_good_document_is_written() -> None:
    found = step(GOOD)
    assert (found.outcome, found.write) == (SyncOutcome.ACCEPTED, GOOD)
    assert found.state.overlay is not None
    assert (found.state.overlay.revision, found.state.accepted_at) == (42, NOW)


def test_identical_bytes_are_confirmed_without_a_write() -> None:
    found = step(GOOD, SyncState(GOOD, problem="deleted"))
    assert (found.outcome, found.write) == (SyncOutcome.UNCHANGED, None)
    assert (found.state.refreshed_at, found.state.problem) == (NOW, "")


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        pytest.param(None, RejectReason.MISSING_KEY, id="no such key"),
        pytest.param("", RejectReason.EMPTY, id="empty"),
        pytest.param("{", RejectReason.MALFORMED_JSON, id="cut short"),
        pytest.param("\ud800", RejectReason.MALFORMED_JSON, id="a lone surrogate"),
        pytest.param(encoded(document(network="other")), RejectReason.SCOPE_MISMATCH, id="another network's"),
        pytest.param(
            encoded(document(revision=41, generated_at="2026-07-25T11:00:00Z")),
            RejectReason.REVISION_ROLLBACK,
            id="an old one",
        ),
        pytest.param(
            encoded(document(generated_at="2026-07-25T13:00:00Z", valid_until="2026-07-25T14:00:00Z")),
            RejectReason.CLOCK_SKEW,
            id="one from the future",
        ),
    ],
)
def test_a_bad_document_leaves_the_last_good_one(text: str | bytes | None, reason: RejectReason) -> None:
    before = step(GOOD).state
    found = step(text, before)
    assert (found.outcome, found.write, found.detail) == (SyncOutcome.REJECTED, None, reason)
    assert (found.state.good, found.state.problem) == (GOOD, reason)


def test_after_a_bad_one_a_good_one_is_taken() -> None:
    found = step(NEXT, step("{", step(GOOD).state).state)
    assert (found.write, found.state.problem) == (NEXT, "")


def test_a_deleted_source_leaves_the_file() -> None:
    found = on_delete(step(GOOD).state)
    assert (found.write, found.state.good, found.state.problem) == (None, GOOD, "deleted")


@pytest.mark.parametrize(
    ("existing", "good"),
    [
        pytest.param(None, None, id="no file"),
        pytest.param(GOOD, GOOD, id="a good one"),
        pytest.param(b"{", None, id="a broken one"),
        pytest.param(encoded(document(network="other")), None, id="another network's"),
    ],
)
def test_the_existing_file_is_the_baseline_after_a_restart(
    existing: bytes | None, good: bytes | None
) -> None:
    assert initial_state(existing, SCOPE, NOW).good == good


def test_a_restart_takes_no_older_document() -> None:
    found = step(GOOD, initial_state(NEXT, SCOPE, NOW))
    assert found.detail == RejectReason.REVISION_ROLLBACK


@pytest.mark.parametrize(
    ("on_disk", "restored"),
    [
        pytest.param(GOOD, None, id="as it was written"),
        pytest.param(None, GOOD, id="gone"),
        pytest.param(b"", GOOD, id="emptied"),
        pytest.param(NEXT, GOOD, id="another good one"),
    ],
)
def test_a_file_somebody_changed_is_put_back(on_disk: bytes | None, restored: bytes | None) -> None:
    found = check_drift(step(GOOD).state, on_disk)
    assert (found.write if found else None) == restored


def test_before_anything_was_written_nothing_is_put_back() -> None:
    assert check_drift(SyncState(), b"anything") is None


TEXTS = st.sampled_from(
    [GOOD.decode(), NEXT.decode(), "{", "", None, encoded(document([], revision=44)).decode()]
)


@given(st.lists(TEXTS, max_size=12))
def test_the_file_always_holds_an_accepted_document(texts: list[str | None]) -> None:
    state, on_disk = SyncState(), None
    for text in texts:
        found = step(text, state)
        state = found.state
        on_disk = found.write if found.write is not None else on_disk
        assert on_disk == state.good
        assert on_disk is None or initial_state(on_disk, SCOPE, NOW).good == on_disk
