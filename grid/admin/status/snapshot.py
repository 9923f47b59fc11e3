"""What one site's operator has recorded, from a machine's folder or from a cluster."""

from __future__ import annotations

from dataclasses import dataclass, field

from grid.contract.names import OVERLAY_KEY
from grid.contract.overlay import Candidate
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected
from grid.crd.base import ResourceInvalid
from grid.crd.network import GridNetwork, read_network
from grid.crd.provider import InferenceProvider, read_provider
from grid.crd.site import GridSite, read_site
from grid.kube.api import CONFIG_MAP, GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, Document


@dataclass(slots=True)
class Snapshot:
    """candidates: those in its gateways' overlays. problems: those that no resource's status shows."""

    title: str
    networks: list[GridNetwork] = field(default_factory=list)
    sites: list[GridSite] = field(default_factory=list)
    providers: list[InferenceProvider] = field(default_factory=list)
    candidates: list[Candidate] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    def add(self, plural: str, document: Document) -> None:
        try:
            if plural == GRID_NETWORK.plural:
                self.networks.append(read_network(document))
            elif plural == GRID_SITE.plural:
                self.sites.append(read_site(document))
            elif plural == INFERENCE_PROVIDER.plural:
                self.providers.append(read_provider(document))
            elif plural == CONFIG_MAP.plural and OVERLAY_KEY in (document.get("data") or {}):
                self.candidates += parse(document["data"][OVERLAY_KEY].encode()).candidates
        except ResourceInvalid as invalid:
            self.problems.append(f"{invalid.kind} {invalid.name} is refused: {'; '.join(invalid.problems)}")
        except OverlayRejected as rejected:
            self.problems.append(f"the overlay {document['metadata']['name']} is not valid: {rejected}")
