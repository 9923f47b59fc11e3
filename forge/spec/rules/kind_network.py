"""Refuse `network.name: kind` together with anything that needs the lab's own network."""

from collections.abc import Iterator

from forge.spec.model import Environment
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.rules.walk import all_steps
from forge.spec.source import Source
from forge.spec.stacks import StepType


def nothing_needs_own_network(environment: Environment, source: Source) -> Iterator[Problem]:
    if not environment.spec.uses_kind_network or environment.spec.runtime.provider == "embedded":
        return
    for what, path in _needs_of_own_network(environment):
        message = f"{what} needs the lab's own network, which a lab with `network.name: kind` lacks"
        help_ = "remove network.name, or set this up on the network kind with an `exec` step"
        yield source.problem("FG0125", message, path, help=help_)


def _needs_of_own_network(environment: Environment) -> Iterator[tuple[str, Path]]:
    spec, network = environment.spec, environment.spec.network
    if network is None:
        return
    if network.subnet:
        yield "a subnet", ("spec", "network", "subnet")
    if network.load_balancer and network.load_balancer.type != "none":
        yield "a load balancer", ("spec", "network", "loadBalancer")
    if network.links:
        yield "a link", ("spec", "network", "links")
    if spec.registry and (spec.registry.local or spec.registry.caches):
        yield "a registry", ("spec", "registry")
    for index, cluster in enumerate(spec.clusters):
        if cluster.flat_network:
            yield "a flat network", ("spec", "clusters", index, "flatNetwork")
    for index, service in enumerate(spec.services):
        if service.network == "environment":
            yield f'the service "{service.name}"', ("spec", "services", index, "network")
    for path, step in all_steps(environment):
        if isinstance(step, StepType) and step.type == "metallb-auto-pool":
            yield "metallb-auto-pool", (*path, "type")
