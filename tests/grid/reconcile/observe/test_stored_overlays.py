"""Overlay ConfigMaps are parsed once, and only for gateways that the operator does not track yet."""

import pytest

from grid.contract.names import OVERLAY_KEY
from grid.reconcile.apply.manifests import configmap
from grid.reconcile.observe.stored_overlays import StoredOverlayReader
from tests.grid.kit.observed_states import lab, settle


def test_only_untracked_overlays_are_parsed() -> None:
    _, decision = settle(lab())
    east, west = decision.outcomes["production"]
    documents, reader = [configmap(east.write), configmap(west.write)], StoredOverlayReader()
    parsed, skipped = reader.read(documents, {west.gateway.configmap})
    assert parsed.overlay == east.rendered.overlay
    assert (skipped.overlay, skipped.text) == (None, west.write.text)
    assert reader.read(documents, ())[0].overlay is parsed.overlay


@pytest.mark.parametrize("data", [None, {OVERLAY_KEY: "{}"}, {OVERLAY_KEY: "\ud800"}])
def test_an_invalid_overlay_keeps_its_revision(data) -> None:
    write = settle(lab())[1].outcomes["production"][0].write
    (stored,) = StoredOverlayReader().read([{**configmap(write), "data": data}], ())
    assert (stored.overlay, stored.revision) == (None, 1)
