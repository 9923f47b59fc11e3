"""Decide from Kubernetes objects and probe results whether a pod is isolated."""

from collections.abc import Mapping, Sequence

from e2e.lab.kube import Object
from e2e.runner.scenario import CheckFailed, Evidence, StepSkipped
from e2e.steps.rejections import is_tls_rejection

type ProbeResults = Mapping[str, str]
"""The result of each connection attempt of a probe pod, by name.

A result is "connected", an HTTP status code, or an error message.
"""


def external_routes(pods: Sequence[Object], services: Sequence[Object]) -> list[str]:
    """List the host ports, host networking and Services that expose these pods outside their cluster."""
    routes = []
    for pod in pods:
        ports = [port for container in pod["spec"]["containers"] for port in container.get("ports", ())]
        routes += [f"hostPort {port['hostPort']}" for port in ports if port.get("hostPort")]
        if pod["spec"].get("hostNetwork"):
            routes.append("hostNetwork")
        for service in services:
            spec = service["spec"]
            selects = spec.get("selector") and spec["selector"].items() <= pod["metadata"]["labels"].items()
            if selects and (spec["type"] != "ClusterIP" or spec.get("externalIPs")):
                routes.append(f"{spec['type']} Service {service['metadata']['name']}")
    return routes


def judge_client_key(results: ProbeResults) -> Evidence:
    """Check that the model server accepts the provider's token and rejects the client's key.

    A request that succeeds through the edge must therefore have carried the provider's token.
    """
    seen = _expect(results, {"model with the provider token": "200", "model with the client key": "401"})
    return Evidence("the client's key is not a provider credential", seen)


def judge_credentials(results: ProbeResults) -> Evidence:
    expected = {
        "model with the provider token": "200",
        "model without a token": "401",
        "gateway with an untrusted certificate": "403",
    }
    seen, name = _expect(results, expected), "gateway without a certificate"
    if not is_tls_rejection(results[name]):
        raise CheckFailed(f"{name}: got {results[name]}, expected a TLS rejection")
    return Evidence("pods authenticate their callers", f"{seen}; {name}: {results[name]}")


def judge_policies(results: ProbeResults) -> Evidence:
    """Check that NetworkPolicies keep an unrelated pod from the model server.

    The step is skipped only if the cluster does not enforce the verifier's own test policy. If it does, a
    missing or broken policy of the lab fails the step.
    """
    controls = {"model with the provider token": "200", "allowed port": "connected", "gateway": "connected"}
    _expect(results, controls)
    if results["denied port"] == "connected":
        raise StepSkipped("this cluster does not enforce NetworkPolicies: a test policy blocked nothing")
    if results["model"] != "connected":
        return Evidence("an unrelated pod reaches the gateway but not the model server", results["model"])
    raise CheckFailed("an unrelated pod connected to the model server, though NetworkPolicies are enforced")


def _expect(results: ProbeResults, expected: ProbeResults) -> str:
    for name, outcome in expected.items():
        if results[name] != outcome:
            raise CheckFailed(f"{name}: got {results[name]}, expected {outcome}")
    return "; ".join(f"{name}: {outcome}" for name, outcome in expected.items())
