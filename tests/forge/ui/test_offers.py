"""Each item is offered the faults that apply to it, with commands that the command line accepts."""

from dataclasses import replace

import pytest

from forge.api import Item, ItemHealth, Snapshot
from forge.ui.offers import offers
from tests.forge.kit.command_tree import COMMANDS

OK = ItemHealth.HEALTHY
LAB = Snapshot(
    "lab",
    "up",
    "embedded",
    items=(
        Item("cluster/east", "cluster", "east", OK, "", attached=True),
        Item("cluster/theirs", "cluster", "theirs", OK, ""),
        Item("east/a/deployment/w", "workload", "w", OK, "", caption="Deployment"),
        Item("east/a/daemonset/d", "workload", "d", OK, "", caption="DaemonSet"),
        Item("service/web", "service", "web", OK, "", attached=True),
        Item("service/db", "service", "db", ItemHealth.FAULTED, "", faults=("service/db",), attached=True),
        Item("service/job", "service", "job", ItemHealth.FAILING, "", has_ended=True),
        Item(
            "service/slow", "service", "slow", ItemHealth.FAULTED, "", faults=("loss-in:slow",), attached=True
        ),
        Item("link/east:web", "link", "", OK, "", ends=("cluster/east", "service/web")),
    ),
)


@pytest.mark.parametrize(
    ("item", "chosen", "commands"),
    [
        ("", {}, "restore --all"),
        ("nothing", {}, ""),
        ("cluster/theirs", {}, ""),
        ("east/a/daemonset/d", {}, ""),
        ("service/db", {}, "restore service/db"),
        ("service/job", {}, ""),
        (
            "service/slow",
            {},
            "restore loss-in:slow; stop @; kill @; pause @; partition @; delay @ --by 200ms; loss @ --percent 10; refuse @",
        ),
        ("east/a/deployment/w", {"duration": "1m"}, "stop @ --for 1m; kill @ --for 1m; pause @ --for 1m"),
        ("cluster/east", {"by": "; down"}, "stop @; partition @; delay @ --by 200ms; loss @ --percent 10"),
        (
            "service/web",
            {"peer": "service/db"},
            (
                "stop @; kill @; pause @; partition @ --peer service/db; "
                "delay @ --by 200ms --peer service/db; loss @ --percent 10 --peer service/db; "
                "refuse @ --peer service/db"
            ),
        ),
        (
            "link/east:web",
            {"direction": "in", "percent": "2"},
            (
                "partition cluster/east --peer service/web --direction in; "
                "delay cluster/east --by 200ms --peer service/web --direction in; "
                "loss cluster/east --percent 2 --peer service/web --direction in"
            ),
        ),
    ],
)
def test_offers(item, chosen, commands):
    found = [offer.arguments for group in offers(LAB, item, chosen) for offer in group.offers]
    assert "; ".join(map(" ".join, found)) == commands.replace("@", item)
    for mode, *arguments in found:
        COMMANDS[f"fault {mode}"].make_context(mode, arguments)


def test_a_stopped_lab_has_none():
    assert offers(replace(LAB, phase="stopped"), "service/db", {}) == []


@pytest.mark.parametrize(("item", "is_offered"), [("service/web", True), ("cluster/east", False)])
def test_only_a_service_can_have_this_machine_as_its_peer(item, is_offered):
    found = [offer.arguments for group in offers(LAB, item, {"peer": "host"}) for offer in group.offers]
    assert (("partition", item, "--peer", "host") in found) == is_offered
    assert (("refuse", item, "--peer", "host") in found) == is_offered
