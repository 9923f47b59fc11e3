"""Simulate how many sites gossip keeps fresh, when each repeats its signed state every 10 s.

python -m tests.bench.grid_refresh SITES
"""

import sys

from grid.mesh.gossip import REFRESH_S
from grid.mesh.model import FRESH_FOR_S
from grid.swim.messages import Lane
from grid.swim.tuning import DEFAULT
from tests.grid.kit.sim_network import SimNetwork

STATE_BYTES = 300  # one provider with one model
ROUNDS = 4


def main(sites: int = 100) -> None:
    network = SimNetwork(1, DEFAULT)
    hosts = network.acquainted(sites)
    for number in range(ROUNDS):
        payload = bytes([number]) * STATE_BYTES
        for host in hosts:
            network.do(host, lambda node, now, payload=payload: node.publish(Lane.STATE, payload, now))
            network.run(REFRESH_S / sites)
            host.events.clear()
    fresh = sum(
        host.clock(network.now) - fact.published_at <= FRESH_FOR_S
        for host in hosts
        for fact in host.node.view.facts
    )
    rate = network.sent_bytes / sites / network.now / 1000
    print(f"{sites} sites: {1 - fresh / sites**2:.2%} of reports are stale; a node sends {rate:.0f} KB/s")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
