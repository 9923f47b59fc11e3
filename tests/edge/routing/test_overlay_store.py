"""A bad, empty, missing, old or foreign document keeps the last good one, and is counted by its reason."""

import gc
import hashlib

import pytest

from edge.routing.overlay_store import OverlayStore, ReloadOutcome
from grid.contract.canonical import canonical
from grid.contract.overlay import Scope
from grid.contract.reasons import RejectReason
from tests.edge.kit.routing import Everywhere
from tests.kit.overlays import GENERATED_AT_S, candidate, document, encoded

NOW = GENERATED_AT_S + 1
SCOPE = Scope("production", "edge-us-east", "edge-us-east")
A = encoded(document([candidate("provider-a")], revision=2))
B = encoded(document([candidate("provider-b")], revision=3))
OLD = encoded(document([candidate("provider-c")], revision=1, generated_at="2026-07-25T11:00:00Z", valid_until="2026-07-25T11:05:00Z"))  # fmt: skip
AGAIN = encoded(document([candidate("provider-a")], revision=2, generated_at="2026-07-25T12:01:00Z", valid_until="2026-07-25T12:06:00Z"))  # fmt: skip
FUTURE = encoded(document([candidate("provider-f")], revision=9, generated_at="2026-07-25T13:00:00Z", valid_until="2026-07-25T13:05:00Z"))  # fmt: skip


def envelope(namespace: str) -> dict[str, object]:
    """A valid 1.0.0 envelope with one candidate."""
    inner = {"network": "n", "local_site": "s", "candidates": [candidate("provider-a")]}
    value = hashlib.sha256(canonical(inner)).hexdigest()
    return {
        "schema_version": "1.0.0",
        "revision": {"kind": "content_addressed", "algorithm": "sha256", "value": value},
        "content_digest": {"algorithm": "sha256", "value": value},
        "scope": {"network": "n", "gateway": "g", "namespace": namespace, "local_site": "s"},
        "provenance": {},
        "overlay": inner,
    }


def sites(accepted: OverlayStore) -> list[str]:
    return [] if accepted.overlay is None else [found.site for found in accepted.overlay.candidates]


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        pytest.param(None, RejectReason.MISSING_KEY, id="missing"),
        pytest.param(b"", RejectReason.EMPTY, id="empty"),
        pytest.param(b"{", RejectReason.MALFORMED_JSON, id="malformed"),
        pytest.param(b'{"version":"invalid","load_balancer":null}', RejectReason.MALFORMED_STRUCTURE, id="something else"),
        pytest.param(A.replace(b"provider-a", b"provider-x"), RejectReason.STABLE_ID_MISMATCH, id="tampered with"),
        pytest.param(OLD, RejectReason.REVISION_ROLLBACK, id="rolled back"),
        pytest.param(encoded(document(network="other")), RejectReason.SCOPE_MISMATCH, id="wrong scope"),
        pytest.param(FUTURE, RejectReason.CLOCK_SKEW, id="from the future"),
        pytest.param(b" " * (2 * 1024 * 1024 + 1), RejectReason.OVERSIZED, id="oversized"),
    ],
)  # fmt: skip
def test_invalid_replacement_retains_last_known_good(content: bytes | None, reason: RejectReason) -> None:
    accepted = OverlayStore(SCOPE)
    view = accepted.view(Everywhere())
    accepted.offer(A, NOW)
    before = view.snapshot
    assert accepted.offer(content, NOW + 5) is ReloadOutcome.REJECTED
    assert view.snapshot is before
    assert before is not None
    assert (sites(accepted), accepted.accepted_at) == (["provider-a"], NOW)
    assert dict(accepted.rejections) == {reason: 1}
    assert accepted.last_rejection is not None
    assert (accepted.last_rejection.reason, accepted.last_rejection.at) == (reason, NOW + 5)
    assert accepted.offer(B, NOW + 6) is ReloadOutcome.ACCEPTED


def test_an_update_from_a_to_b_changes_every_view_and_no_snapshot_already_taken() -> None:
    accepted = OverlayStore(SCOPE)
    early = accepted.view(Everywhere())
    accepted.offer(A, NOW)
    taken, late = early.snapshot, accepted.view({"gateway-provider-b"})
    accepted.offer(B, NOW + 1)
    assert taken is not None
    assert early.snapshot is not None
    assert late.snapshot is not None
    assert [found.site for found in taken.overlay.candidates] == ["provider-a"]
    assert [found.site for found in early.snapshot.overlay.candidates] == ["provider-b"]
    assert (early.snapshot.unconfigured, late.snapshot.unconfigured) == (0, 0)
    assert early.snapshot.accepted_at == NOW + 1


def test_views_of_two_configurations_index_the_same_overlay_each_for_itself() -> None:
    accepted = OverlayStore(SCOPE)
    has, lacks = accepted.view({"gateway-provider-a"}), accepted.view(frozenset())
    accepted.offer(A, NOW)
    assert has.snapshot is not None
    assert lacks.snapshot is not None
    assert (has.snapshot.unconfigured, lacks.snapshot.unconfigured) == (0, 1)


def test_the_same_bytes_are_not_looked_at_again() -> None:
    accepted = OverlayStore(SCOPE)
    assert accepted.offer(A, NOW) is ReloadOutcome.ACCEPTED
    assert accepted.offer(A, NOW + 9) is ReloadOutcome.UNCHANGED
    assert accepted.accepted_at == NOW
    assert [accepted.offer(b"{", NOW), accepted.offer(b"{", NOW)] == [
        ReloadOutcome.REJECTED,
        ReloadOutcome.UNCHANGED,
    ]
    assert accepted.rejections.total() == 1


@pytest.mark.parametrize("between", [None, b"{"], ids=["missing", "bad"])
def test_restoring_the_accepted_bytes_does_not_reset_the_age(between: bytes | None) -> None:
    accepted = OverlayStore(SCOPE)
    accepted.offer(A, NOW)
    accepted.offer(between, NOW + 1)
    assert accepted.offer(between, NOW + 2) is ReloadOutcome.UNCHANGED
    assert accepted.offer(A, NOW + 3) is ReloadOutcome.UNCHANGED
    assert (accepted.accepted_at, accepted.rejections.total()) == (NOW, 1)
    assert accepted.offer(between, NOW + 4) is ReloadOutcome.REJECTED


def test_before_the_first_overlay_there_is_nothing_to_route_by() -> None:
    accepted = OverlayStore(SCOPE)
    view = accepted.view(Everywhere())
    accepted.offer(b"{", NOW)
    assert (view.snapshot, accepted.overlay) == (None, None)


def test_the_same_routes_stated_anew_refresh_the_age() -> None:
    accepted = OverlayStore(SCOPE)
    view = accepted.view(Everywhere())
    accepted.offer(A, NOW)
    assert accepted.offer(AGAIN, NOW + 70) is ReloadOutcome.REFRESHED
    assert view.snapshot is not None
    assert view.snapshot.accepted_at == NOW + 70


def test_a_document_from_the_future_is_looked_at_again_later() -> None:
    accepted = OverlayStore(SCOPE)
    assert accepted.offer(FUTURE, NOW) is ReloadOutcome.REJECTED
    assert accepted.offer(FUTURE, NOW + 3600) is ReloadOutcome.ACCEPTED


@pytest.mark.parametrize(
    ("namespace", "outcome"),
    [
        pytest.param("grid-system", ReloadOutcome.ACCEPTED, id="as expected"),
        pytest.param("", ReloadOutcome.ACCEPTED, id="nothing expected"),
        pytest.param("other", ReloadOutcome.REJECTED, id="the namespace does not match"),
    ],
)
def test_an_envelope_says_its_namespace(namespace: str, outcome: ReloadOutcome) -> None:
    accepted = OverlayStore(namespace=namespace)
    assert accepted.offer(encoded(envelope("grid-system")), NOW) is outcome
    assert OverlayStore(namespace=namespace).offer(A, NOW) is ReloadOutcome.ACCEPTED


def test_a_file_that_is_absent_and_then_there_is_accepted() -> None:
    accepted = OverlayStore(SCOPE)
    assert accepted.offer(None, NOW) is ReloadOutcome.REJECTED
    assert accepted.offer(A, NOW) is ReloadOutcome.ACCEPTED
    assert sites(accepted) == ["provider-a"]


def test_an_unreferenced_view_is_dropped() -> None:
    accepted = OverlayStore(SCOPE)
    view = accepted.view(Everywhere())
    del view
    gc.collect()
    assert len(accepted._views) == 0


def test_a_removed_model_is_soon_forgotten() -> None:
    store = OverlayStore()
    for revision, name in enumerate(("removed", "kept"), 1):
        content = encoded(document([candidate("east", name=name)], revision=revision))
        assert store.offer(content, NOW) is ReloadOutcome.ACCEPTED
    assert store.was_offered("removed", store.accepted_at + 29)
    assert not store.was_offered("removed", store.accepted_at + 31)
