"""Models, tools, agents and weights reach other sites, and the last release still reads what is written."""

from dataclasses import replace

from grid.crdt.orset import OrSet
from grid.mesh.gossip import GossipPublisher
from grid.mesh.lanes import read_state, write_state
from grid.swim.tuning import MAX_PAYLOAD
from tests.grid.kit.gossiped_providers import SITE, announce, publish, receive
from tests.grid.kit.observed_states import capacity

SPEC = {"tools": [{"name": "add"}], "agents": [{"name": "planner"}], "capacityWeight": 50}


def names(capabilities):
    return {f"{each.kind}/{each.name}" for each in capabilities.items}


def test_capabilities_reach_the_overlay_and_the_site_status():
    _, payload, control = announce(**SPEC)
    assert names(read_state(payload, SITE).capabilities) == {
        "model/shared-model",
        "tool/add",
        "agent/planner",
    }
    offered = [(c.kind, c.name, c.weight, c.ramp_percent) for c in control.stored[0].overlay.candidates]
    assert offered == [("inference_model", "shared-model", 50, 10), ("mcp_tool", "add", 50, 10)]
    _, _, control = announce(models=[], **SPEC)
    (shown,) = (each.status.capabilities for each in control.sites if each.metadata.name == SITE)
    assert (shown.inference, shown.agent_tools, shown.agent_to_agent) == (False, True, True)


def test_states_merge_to_the_latest_across_a_restart():
    first, restarted = GossipPublisher(SITE), GossipPublisher(SITE)
    merged = OrSet()
    for revision, (publisher, tools) in enumerate([(first, "ab"), (first, "b"), (restarted, "ac")], 1):
        payload = publish(publisher, [capacity(models=(), tools=tuple(tools))], revision)
        merged = merged.merge(read_state(payload, SITE).capabilities)
        assert names(merged) == {f"tool/{name}" for name in tools}


def test_without_the_set_only_models_are_routed():
    share = read_state(publish(GossipPublisher(SITE), [capacity(tools=("add",))]), SITE)
    (received,) = receive(write_state(replace(share, capabilities=OrSet()), SITE))
    assert (received.models, received.tools) == (("shared-model",), ())


def test_the_set_never_makes_the_state_too_large():
    many = [
        capacity(provider=f"p{n}", models=tuple(f"{n}-{m:0200}" for m in range(256)), tools=("add",))
        for n in range(16)
    ]
    payload = publish(GossipPublisher(SITE), many)
    assert len(payload) <= MAX_PAYLOAD
    assert [(len(each.models), each.tools) for each in receive(payload)] == [(256, ("add",))] * 16
