"""The `boundary` scenario: check that providers can be used only through an edge, and no secret leaks.

A check that a provider gateway rejects a certificate is paired with one that it accepts the edge's.
"""

from collections.abc import Callable

from e2e.lab.grid_lab import EAST, GATEWAY_PORT, US, WEST
from e2e.lab.http_client import Endpoint
from e2e.lab.kube import CORE
from e2e.runner.scenario import (
    Check,
    CheckFailed,
    CheckPending,
    Evidence,
    Scenario,
    ScenarioContext,
    Step,
    eventually,
)
from e2e.steps import actions, checks, rejections, routing, steady_state
from e2e.steps.isolation import exposure, leaks, pods


def gateway(
    run: ScenarioContext, site: str, name: str | None = None, client_pem: str | None = None
) -> Endpoint:
    """Return the load-balancer endpoint of a site's provider gateway."""
    service = run.lab.kube(site).get(f"{CORE}/services/provider-gateway")
    ingress = (service or {}).get("status", {}).get("loadBalancer", {}).get("ingress") or []
    if not ingress:
        raise CheckFailed(f"the gateway of {site} has no address")
    ca = run.lab.ca_pem("grid-ca")
    return Endpoint(ingress[0]["ip"], GATEWAY_PORT, name or f"{site}.grid.internal", ca, client_pem)


def _gateway(
    site: str, leaf: str | None = None, name: str | None = None
) -> Callable[[ScenarioContext], Endpoint]:
    return lambda run: gateway(run, site, name, run.lab.client_pem(leaf) if leaf else None)


def _accepts_edge(site: str) -> Check:
    """Return a check that *site*'s provider gateway accepts an edge's client certificate.

    It is the positive control for the checks that other certificates are rejected.
    """

    def check(run: ScenarioContext) -> Evidence:
        endpoint = gateway(run, site, client_pem=run.lab.client_pem(f"edge-{US}"))
        response = run.lab.send_inside(endpoint, "GET", "/v1/models")
        if response.status == 0:
            raise CheckPending(f"the handshake failed: {response.error}")
        if response.code == "peer_not_trusted":
            raise CheckPending("the edge is not trusted")
        seen = f"{response.status} {response.code}"
        return Evidence(f"control: {site} accepts an edge's certificate", seen)

    return check


def _wrong_name(run: ScenarioContext) -> Evidence:
    """Check that provider-east's certificate is not valid for provider-west's name."""
    endpoint = gateway(run, EAST, f"{WEST}.grid.internal", run.lab.client_pem(f"edge-{US}"))
    response = run.lab.send_inside(endpoint, "GET", "/v1/models")
    if "CERTIFICATE_VERIFY_FAILED" not in response.error:
        raise CheckPending(f"status {response.status} {response.error}")
    return Evidence("a gateway cannot impersonate another site", response.error)


def _mutual_tls(site: str) -> tuple[Check, ...]:
    return (
        eventually(_accepts_edge(site), 10),
        rejections.rejects("no certificate", _gateway(site)),
        rejections.rejects("certificate from another CA", _gateway(site, "public")),
        rejections.rejects(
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
            action=actions.send_request("unknown", model="no-such-model"),
            checks=(checks.has_status("unknown", 404), checks.error_code("unknown", "model_not_found")),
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
            action=pods.run_probes,
            checks=(pods.client_key_rejected, routing.served_by(EAST)),
        ),
        Step(
            "No secret appears in logs, configuration, status or the overlay.",
            (eventually(leaks.no_secret_visible("request"), routing.LOG_DELAY_S),),
        ),
        Step(
            "A client cannot choose its region with a header.",
            (routing.served_by(EAST, headers={"X-Region": "eu-west", "X-Country": "DE"}),),
        ),
        Step("Connecting straight to a pod does not bypass authentication.", (pods.credentials_required,)),
        Step(
            "The edge rejects an empty or wrong API key.",
            action=actions.in_order(
                actions.send_request("no key", key=""), actions.send_request("wrong key", key="not-a-key")
            ),
            checks=(checks.has_status("no key", 401), checks.has_status("wrong key", 401)),
        ),
        Step("NetworkPolicies keep other pods away from the model server.", (pods.model_isolated,)),
    ),
)
