"""Reserve an embedded lab's loopback subnet before its plan is applied, so that no two labs share one."""

from collections.abc import Callable
from dataclasses import replace

from forge.app.reconcile.apply_plan import open_journal
from forge.app.reconcile.prepare import PreparedPlan
from forge.errors import OperationFailed
from forge.plan.runtimes import traits_of
from forge.state.model import State


def with_reserved_subnet(prepared: PreparedPlan, plan_again: Callable[[State], PreparedPlan]) -> PreparedPlan:
    """Claim an embedded lab's loopback subnet, and return the plan to apply.

    If another lab has taken the subnet, a new lab plans again with another one. A lab that already used that
    subnet raises OperationFailed FG0509 instead. An empty plan, or one for another runtime, is returned
    unchanged.
    """
    runtime = prepared.plan.runtime
    subnet = prepared.desired_state.allocation.subnet
    if subnet is None or not prepared.plan.actions or not traits_of(runtime).uses_loopback:
        return prepared
    journal = open_journal(prepared)
    # The state is written before the reservation is made. If this run is killed, `down` needs a state to
    # release the subnet.
    if journal.state.allocation.subnet is None:
        journal.begin_operation("up", runtime, journal.state.allocation)
        prepared = replace(prepared, state=journal.state)
    refused = set()
    while not prepared.host.reserve_subnet(subnet, journal.state.owner):
        if subnet in refused or subnet == journal.state.allocation.subnet:
            raise OperationFailed(
                "FG0509",
                f"cannot use this lab's address range {subnet}",
                why="another lab on this machine runs in it",
                hint="stop that lab, or run `down`, which deletes this lab's data, and `up` for a free range",
                changed=False,
            )
        refused.add(subnet)
        prepared = plan_again(journal.state)
        subnet = str(prepared.desired_state.allocation.subnet)
    return prepared
