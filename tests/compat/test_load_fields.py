"""Each release reads overlays and signed gossip with load fields, and its gossip reads as having none."""

from dataclasses import replace

import pytest

from grid.mesh.gossip import GossipPublisher, LocalSiteInfo
from grid.mesh.state_codec import decode_capacities
from grid.scoring.signals import Signals
from grid.seal.signature import load_signing_key
from grid.swim.messages import Lane
from tests.compat.test_formats import READ_OVERLAY, run
from tests.grid.kit.gossiped_providers import SITE, receive
from tests.grid.kit.observed_states import NOW, capacity, lab, settle
from tests.grid.mesh.signing import self_signed
from tests.kit import release

BUSY = capacity(signals=Signals(0.9, 0.9), max_concurrency=8, learned_concurrency=4, waiting=500, running=4)
CODECS = {
    "0.1.0": "from grid.reconcile.told import hear as decode, tell as encode",
    "0.2.0": """
from grid.mesh.signed_state import verify_state
from grid.mesh.state_codec import decode_capacities as decode, encode_capacities as encode
from grid.swim.messages import FactReceived, Lane
assert verify_state(FactReceived(Lane.STATE, site, 1, state, True), [certificate], "grid")
""",
}
REENCODE = """
import sys
from grid.mesh.lanes import read_state
site, (state, certificate) = "provider-east", map(bytes.fromhex, sys.argv[1].split())
{codec}
record = read_state(state, site).providers["sim-a"].value
print(encode(decode(record, "production", site, 0, 0), 0).hex())
"""


@pytest.mark.parametrize("version", release.VERSIONS)
def test_an_overlay(version):
    text = settle(lab(BUSY, capacity("provider-west")))[0].stored[0].text
    assert all(
        name in text for name in ("load_percent", "max_concurrency", "learned_concurrency", "overflow")
    )
    assert run(version, READ_OVERLAY, text) == "['provider-east', 'provider-west']"


@pytest.mark.parametrize("version", CODECS)
def test_signed_gossip(version):
    key = load_signing_key(*self_signed(SITE))
    state = dict(GossipPublisher(SITE, "grid").due([BUSY], LocalSiteInfo(key=key), 1, NOW))[Lane.STATE]
    assert receive(state) == (BUSY,)
    script = REENCODE.format(codec=CODECS[version])
    record = bytes.fromhex(run(version, script, f"{state.hex()} {key.certificate.hex()}"))
    expected = replace(capacity(), signals=BUSY.signals, scopes_routes=False)
    assert decode_capacities(record, "production", SITE, 0, NOW) == (expected,)
