"""The data that `grid-admin status` collects about a site: its resources, gateways and problems."""

from dataclasses import dataclass, field
from functools import cached_property

from grid.admin.status.probe import ProbeResults
from grid.contract.names import OVERLAY_KEY
from grid.contract.overlay import Admission, Candidate, Overlay
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected
from grid.crd.base import ResourceInvalid
from grid.crd.gateway_conditions import FILES_DIFFER
from grid.crd.gateway_report import CandidateOutcome, GatewayReport
from grid.crd.network import GridNetwork, read_network
from grid.crd.network_status import OverlayStatus
from grid.crd.provider import InferenceProvider, read_provider
from grid.crd.site import GridSite, read_site
from grid.kube.api import GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, Document
from praxis_frozen import Frozen


class GatewayView(Frozen):
    """The state of one gateway that takes clients' requests.

    Attributes:
        report: The gateway's reported status, or None if it has no status page.
        if_silent: The message to show if the gateway's status page does not answer.
    """

    name: str
    namespace: str
    overlay: Overlay
    report: GatewayReport | None
    if_silent: str = "its statusEndpoint does not answer the operator; check its pods and their logs"

    @cached_property
    def candidates(self) -> dict[tuple[str, str, str], Candidate]:
        """The overlay's candidates, by name, site and cluster."""
        return {(each.name, each.site, each.cluster): each for each in self.overlay.candidates}

    @cached_property
    def names(self) -> set[str]:
        return {each.name for each in self.overlay.candidates}

    @cached_property
    def open_names(self) -> set[str]:
        return {each.name for each in self.overlay.candidates if each.admission is Admission.NEW_AND_EXISTING}

    @cached_property
    def outcomes(self) -> dict[str, CandidateOutcome]:
        """The reported outcomes of recent requests, by the candidate's stable ID."""
        reported = self.report.outcomes if self.report else None
        return {each.candidate: each for each in reported or ()}


@dataclass(slots=True)
class Snapshot:
    """The state of the grid as one site sees it.

    Attributes:
        problems: The problems that no resource's status shows.
        remarks: Facts that are no fault, such as those to compare with other sites.
        differences: The limits on which gateways' files differ, if the gateway was asked directly.
        renames: By backend cluster and model, the name that the provider gateway sends, as far as known.
        edge_url: The URL at which clients reach the site's edge, or "" if it is unknown.
        probes: The results of the `--probe` requests; None if there were none.
    """

    title: str
    networks: list[GridNetwork] = field(default_factory=list)
    sites: list[GridSite] = field(default_factory=list)
    providers: list[InferenceProvider] = field(default_factory=list)
    gateways: list[GatewayView] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    remarks: list[str] = field(default_factory=list)
    differences: list[str] = field(default_factory=list)
    renames: dict[tuple[str, str], str] = field(default_factory=dict)
    edge_url: str = ""
    probes: ProbeResults | None = None

    def add(self, plural: str, document: Document) -> None:
        try:
            if plural == GRID_NETWORK.plural:
                self.networks.append(read_network(document))
            elif plural == GRID_SITE.plural:
                self.sites.append(read_site(document))
            elif plural == INFERENCE_PROVIDER.plural:
                self.providers.append(read_provider(document))
        except ResourceInvalid as invalid:
            self.problems.append(f"{invalid.kind} {invalid.name} is refused: {'; '.join(invalid.problems)}")

    def differing_limits(self) -> list[str]:
        """Return the messages about limits that differ between gateways' files."""
        recorded = []
        for network in self.networks:
            conditions = network.status.conditions if network.status else ()
            recorded += [each.message for each in conditions if each.reason == FILES_DIFFER]
        return self.differences or recorded

    def overlay_statuses(self) -> list[OverlayStatus]:
        found: list[OverlayStatus] = []
        for network in self.networks:
            found += network.status.overlay_status if network.status else ()
        return found

    def add_gateway(self, status: OverlayStatus, configmap: Document) -> None:
        try:
            overlay = parse((configmap.get("data") or {}).get(OVERLAY_KEY, "").encode())
        except OverlayRejected as rejected:
            self.problems.append(f"the overlay {status.config_map_name} is not valid: {rejected}")
        else:
            self.gateways.append(GatewayView(status.gateway_name, status.namespace, overlay, status.report))
