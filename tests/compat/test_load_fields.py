"""The last release reads overlays and signed gossip with load fields, and its own gossip has them too."""

from grid.mesh.gossip import GossipPublisher, LocalSiteInfo
from grid.mesh.state_codec import decode_capacities
from grid.scoring.signals import Signals
from grid.seal.signature import load_signing_key
from grid.swim.messages import Lane
from tests.compat.test_formats import READ_OVERLAY, run
from tests.grid.kit.gossiped_providers import SITE, receive
from tests.grid.kit.observed_states import NOW, capacity, lab, settle
from tests.grid.mesh.signing import self_signed

BUSY = capacity(signals=Signals(0.9, 0.9), max_concurrency=8, learned_concurrency=4, waiting=500, running=4)
REENCODE = """
import sys
from grid.mesh.lanes import read_state
from grid.mesh.signed_state import verify_state
from grid.mesh.state_codec import decode_capacities as decode, encode_capacities as encode
from grid.swim.messages import FactReceived, Lane
site, (state, certificate) = "provider-east", map(bytes.fromhex, sys.argv[1].split())
assert verify_state(FactReceived(Lane.STATE, site, 1, state, True), [certificate], "grid")
record = read_state(state, site).providers["sim-a"].value
print(encode(decode(record, "production", site, 0, 0), 0).hex())
"""


def test_an_overlay():
    text = settle(lab(BUSY, capacity("provider-west")))[0].stored[0].text
    assert all(
        name in text for name in ("load_percent", "max_concurrency", "learned_concurrency", "overflow")
    )
    assert run(READ_OVERLAY, text) == "['provider-east', 'provider-west']"


def test_signed_gossip():
    key = load_signing_key(*self_signed(SITE))
    state = dict(GossipPublisher(SITE, "grid").due([BUSY], LocalSiteInfo(key=key), 1, NOW))[Lane.STATE]
    assert receive(state) == (BUSY,)
    record = bytes.fromhex(run(REENCODE, f"{state.hex()} {key.certificate.hex()}"))
    assert decode_capacities(record, "production", SITE, 0, NOW) == (BUSY,)
