"""Measure CPU per full and incremental decision: 1,000 sites, 5,000 provider-models, 10 gateways.

The slowest rounds include a full garbage collection. As in the operator, objects that exist at start-up are
excluded from collection.
"""

import dataclasses
import gc
import random
import statistics
import time
from collections.abc import Callable

from grid.crd.network import read_network
from grid.crd.site import read_site
from grid.mesh.model import Membership, ProviderCapacity, SiteMember
from grid.reconcile.decide.pipeline import ReconcileState, decide
from grid.reconcile.observed_state import IdentityCheck, ObservedState, SiteProbe, TlsResult
from grid.scoring.health import HealthState, ProviderPhase
from grid.scoring.signals import BackendKind, Signals
from tests.grid.kit.observed_states import NOW, apply_actions
from tests.grid.kit.resources import gateway, network, site

SITES, PROVIDERS, MODELS, GATEWAYS = 1_000, 5_000, 500, 10


def large(seed: int = 1) -> ObservedState:
    """500 models, each at ten of a thousand sites in twelve regions."""
    source = random.Random(seed)
    names = [f"site-{number:04}" for number in range(SITES)]
    endpoint = {"address": "a:1", "tls": {"serverName": "a"}}
    trust = {"canonicalFingerprints": ["ab" * 32]}
    provider_sites = [
        read_site(
            site(name, f"region-{number % 12}", zone=f"z{number % 36}", gatewayEndpoint=endpoint, trust=trust)
        )
        for number, name in enumerate(names)
    ]
    edges = [read_site(site(f"edge-{number}", f"region-{number}", "edge")) for number in range(GATEWAYS)]
    refs = [gateway(f"edge-{number}") for number in range(GATEWAYS)]
    verified = SiteProbe(TlsResult.VERIFIED, HealthState(ProviderPhase.AVAILABLE, NOW))
    return ObservedState(
        site="edge-0",
        networks=(read_network(network("production", *refs)),),
        sites=(*provider_sites, *edges),
        capacities=tuple(_capacity(number, names, source) for number in range(PROVIDERS)),
        members={("production", name): SiteMember(Membership.ALIVE, NOW) for name in names},
        site_probes=dict.fromkeys(names, verified),
        identity=IdentityCheck(TlsResult.VERIFIED),
    )


def _capacity(number: int, names: list[str], source: random.Random) -> ProviderCapacity:
    place = names[number % SITES]
    return ProviderCapacity(
        network="production",
        site=place,
        provider=f"provider-{number}",
        models=(f"model-{number % MODELS}",),
        cluster=f"gateway-{place}-{number}",
        category=BackendKind.REMOTE,
        phase=ProviderPhase.AVAILABLE,
        measured=True,
        reading=1,
        signals=Signals(source.random() * 0.8, source.random() * 0.8),
        at=NOW,
    )


def cpu_ms(work: Callable[[], object]) -> float:
    began = time.process_time()
    work()
    return (time.process_time() - began) * 1000


def main() -> None:
    """Prints the median and the worst of each, in ms of CPU."""
    rounds = 7
    world = large()
    gc.collect()
    gc.freeze()
    first = [cpu_ms(lambda: decide(world, ReconcileState(), NOW)) for _ in range(rounds)]
    settled, memory = world, ReconcileState()
    for _ in range(3):
        decision = decide(settled, memory, NOW)
        settled, memory = apply_actions(settled, decision.actions), decision.memory
    quiet = [cpu_ms(lambda: decide(settled, memory, NOW + 1)) for _ in range(rounds)]
    changed = []
    for number in range(rounds):
        worse = dataclasses.replace(settled.capacities[number], phase=ProviderPhase.UNAVAILABLE, reading=2)
        capacities = (*settled.capacities[:number], worse, *settled.capacities[number + 1 :])
        after = dataclasses.replace(settled, capacities=capacities)
        changed.append(cpu_ms(lambda after=after: decide(after, memory, NOW + 1)))  # type: ignore[misc]
    for name, found, goal in (
        ("whole", first, "goal 400 ms"),
        ("nothing new", quiet, "no goal"),
        ("one provider down", changed, "goal 60 ms"),
    ):
        print(
            f"{name:>18}: median {statistics.median(found):5.1f} ms, worst {max(found):5.1f} ms of CPU ({goal})"
        )


if __name__ == "__main__":
    main()
