"""Offers and views for tests: a healthy, measured provider in us-east by default."""

import dataclasses
from typing import Any

from grid.contract.digest import stable_id
from grid.scoring.distance import SiteLocation
from grid.scoring.offer import GatewayView, Offer
from grid.scoring.signals import BackendKind, Signals, Weights, base_score

EAST = SiteLocation("provider-east", "us-east", "us-east-1a")
WEST = SiteLocation("provider-west", "eu-west", "eu-west-1a")
EDGE_EAST = GatewayView(SiteLocation("edge-us-east", "us-east"))
EDGE_WEST = GatewayView(SiteLocation("edge-eu-west", "eu-west"))


def offer(
    place: SiteLocation = EAST, signals: Signals | None = None, weights: Weights | None = None, **changes: Any
) -> Offer:
    """An offer of shared-model at *place*; its base score is that of its signals."""
    signals = Signals(queue=0.2, kv_cache=0.2) if signals is None else signals
    name = changes.pop("name", "shared-model")
    cluster = changes.pop("cluster", f"gateway-{place.site}")
    found = Offer(
        kind="inference_model",
        name=name,
        place=place,
        cluster=cluster,
        stable_id=stable_id("inference_model", name, place.site, cluster),
        category=BackendKind.REMOTE,
        signals=signals,
        base=base_score(signals, weights or Weights()),
    )
    return dataclasses.replace(found, **changes)
