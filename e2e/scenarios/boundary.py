"""The security boundary. Each rejection is paired with a positive control on the same address."""

from __future__ import annotations

from collections.abc import Callable

from e2e.lab.grid_lab import EAST, GATEWAY_PORT, US, WEST
from e2e.lab.http_client import Endpoint
from e2e.lab.kube import CORE
from e2e.runner.scenario import Broken, Evidence, NotYet, Run, Scenario, Show, Step, eventually
from e2e.steps import actions, checks, rejections, routing, steady_state
from e2e.steps.isolation import exposure, leaks, pods


def gateway(run: Run, site: str, name: str | None = None, client_pem: str | None = None) -> Endpoint:
    """A provider's gateway by its load-balancer address."""
    service = run.lab.kube(site).get(f"{CORE}/services/provider-gateway")
    ingress = (service or {}).get("status", {}).get("loadBalancer", {}).get("ingress") or []
    if not ingress:
        raise Broken(f"the gateway of {site} has no address")
    ca = run.lab.ca_pem("grid-ca")
    return Endpoint(ingress[0]["ip"], GATEWAY_PORT, name or f"{site}.grid.internal", ca, client_pem)


def _gateway(site: str, leaf: str | None = None, name: str | None = None) -> Callable[[Run], Endpoint]:
    return lambda run: gateway(run, site, name, run.lab.client_pem(leaf) if leaf else None)


def _trusted(site: str) -> Show:
    """An edge's certificate is let in: without this, every refusal below would prove nothing."""

    def show(run: Run) -> Evidence:
        place = gateway(run, site, client_pem=run.lab.client_pem(f"edge-{US}"))
        answer = run.lab.send_inside(place, "GET", "/v1/models")
        if answer.status == 0:
            raise NotYet(f"the handshake failed: {answer.error}")
        if answer.code == "peer_not_trusted":
            raise NotYet("the edge is not trusted")
        seen = f"{answer.status} {answer.code}"
        return Evidence(f"control: {site} accepts an edge's certificate", seen)

    return show


def _wrong_name(run: Run) -> Evidence:
    """The east's gateway cannot prove that it is the west's."""
    place = gateway(run, EAST, f"{WEST}.grid.internal", run.lab.client_pem(f"edge-{US}"))
    answer = run.lab.send_inside(place, "GET", "/v1/models")
    if "CERTIFICATE_VERIFY_FAILED" not in answer.error:
        raise NotYet(f"status {answer.status} {answer.error}")
    return Evidence("a gateway cannot pass for another site", answer.error)


def _mutual_tls(site: str) -> tuple[Show, ...]:
    return (
        eventually(_trusted(site), 10),
        rejections.refused("no certificate", _gateway(site)),
        rejections.refused("certificate from another CA", _gateway(site, "public")),
        rejections.refused(
            "certificate of another organization", _gateway(site, "stranger"), "peer_not_trusted"
        ),
    )


SCENARIO = Scenario(
    "boundary",
    "Providers can be used only through an edge, and no secret leaks.",
    (
        steady_state.STEP,
        Step(
            "A request for an unknown model gets a 404 error.",
            act=actions.ask("unknown", model="no-such-model"),
            shows=(checks.answered("unknown", 404), checks.error_code("unknown", "model_not_found")),
        ),
        Step(
            "Model servers are not published outside their cluster.",
            (exposure.models_are_internal, exposure.only_edges_publish_ports),
        ),
        Step(
            "Provider gateways accept only an edge's client certificate.",
            (*_mutual_tls(EAST), *_mutual_tls(WEST), _wrong_name),
        ),
        Step(
            "The model server gets the provider's token, not the client's API key.",
            act=pods.run_probes,
            shows=(pods.client_key_rejected, routing.served_by(EAST)),
        ),
        Step(
            "No secret appears in logs, configuration, status or the overlay.",
            (eventually(leaks.no_secret_visible("request"), routing.LOGGED_S),),
        ),
        Step(
            "A client cannot choose its region with a header.",
            (routing.served_by(EAST, headers={"X-Region": "eu-west", "X-Country": "DE"}),),
        ),
        Step("Connecting straight to a pod does not bypass authentication.", (pods.credentials_required,)),
        Step(
            "The edge rejects an empty or wrong API key.",
            act=actions.both(actions.ask("no key", key=""), actions.ask("wrong key", key="not-a-key")),
            shows=(checks.answered("no key", 401), checks.answered("wrong key", 401)),
        ),
        Step("NetworkPolicies keep other pods away from the model server.", (pods.model_isolated,)),
    ),
)
