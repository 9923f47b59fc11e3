"""A site says once how much spend its peers have returned."""

from grid.crd.network import read_network
from grid.reconcile.actions import Emit
from grid.reconcile.decide.statuses.network import NetworkSummary, network_status
from tests.grid.kit.resources import network
from tests.grid.reconcile.spend_mesh import Mesh


def test_a_lost_ledger_causes_one_event():
    mesh = Mesh("monthly")
    mesh.spend("a", 3)
    notes = []
    for turn in range(12):
        if turn == 4:
            mesh.restart_gateway("a")
            mesh.restart_operator("a", None)
        mesh.run(rounds=1)
        summary = NetworkSummary(spend=mesh.sites["a"].memory)
        actions = network_status(read_network(network("production")), [], summary, mesh.now)
        notes += [each.note for each in actions if isinstance(each, Emit) and each.reason == "SpendRecovered"]
    assert notes == ["peers returned 3.00 USD that this site's ledger lacked"]
