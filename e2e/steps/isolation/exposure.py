"""Check what the lab publishes by reading its resources. No address is dialed."""

from e2e.lab.grid_lab import EAST, EU, US, WEST
from e2e.lab.kube import CORE
from e2e.runner.scenario import CheckFailed, Evidence, ScenarioContext, StepSkipped
from e2e.steps.checks import SIMULATORS
from e2e.steps.isolation.rules import external_routes


def models_are_internal(run: ScenarioContext) -> Evidence:
    """Check that no Service or host port exposes a model server.

    As a positive control, the same search must find the gateway's Service.
    """
    count = 0
    for site in (EAST, WEST):
        kube = run.lab.kube(site)
        services, models = kube.items(f"{CORE}/services"), kube.pods(SIMULATORS)
        if not models or not external_routes(kube.pods("app=provider-gateway"), services):
            raise CheckFailed(f"{site} has no model server or no published gateway")
        if routes := external_routes(models, services):
            raise CheckFailed(f"a model server in {site} is exposed by {', '.join(routes)}")
        count += len(models)
    return Evidence("model servers have only cluster-internal addresses", f"{count} pods")


def only_edges_publish_ports(run: ScenarioContext) -> Evidence:
    """Check that in forge.yaml no cluster and no service other than the edges publishes a host port.

    If that holds on the embedded runtime, the step is skipped, because the host can reach every pod there
    anyway.
    """
    mapped = {c.name for c in run.lab.api.spec().clusters if "extraPortMappings" in str(c.kind_config)}
    publishers = run.lab.publishers | mapped
    if others := publishers - {f"grid-edge-{edge}" for edge in (US, EU)}:
        raise CheckFailed(f"host ports are published by {', '.join(sorted(others))}")
    if run.lab.is_embedded:
        raise StepSkipped("embedded pods listen on the host's loopback network, so the host can reach them")
    return Evidence("only the edges publish host ports", ", ".join(sorted(publishers)))
