"""The decisions about faults between pods that need no cluster. tests/real/plain_kind sends real packets."""

import json
from dataclasses import replace

import pytest

from forge.plan.faults.pod_calls import target_of
from forge.plan.faults.pod_refusal import would_drop_resets
from forge.plan.faults.pod_traffic import (
    PodPlace,
    PodRoute,
    PodTraffic,
    chain_name,
    pod_change,
    rules,
    why_unsupported_proxy,
)
from forge.plan.faults.records import Fault, FaultMode
from forge.state.faults import fault_json, parse_fault
from forge.sweep.selection import Experiment, OptIn, requests_for_more, select

DB = PodPlace("shop", "db-0", "u0", "worker", ("10.244.1.5", "fd00::5"))
SIBLING = PodPlace("shop", "db-1", "u1", "worker", ("10.244.1.6", "fd00::6"))
ROUTES = {"10.244.1.5": PodRoute("veth5", "10.244.1.1"), "fd00::5": PodRoute("veth5", "fd00::1")}
TRAFFIC = PodTraffic(
    "dev/shop/statefulset/db",
    ("dev/api", "dev/shop/statefulset/db"),
    "out",
    1.0,
    chain_name("lab", "fault"),
    (DB,),
    (DB, SIBLING),
    (("172.18.0.2", 6443),),
    (("worker", "id 1.5"),),
)


def test_each_address_family_has_its_own_rules_and_ipv6_keeps_neighbour_discovery():
    start = f"-A {TRAFFIC.sent_chain} -i veth5 "
    assert [line.removeprefix(start) for line in rules(TRAFFIC, ROUTES, for_ipv6=False)] == [
        "-d 10.244.1.6 -j DROP",
        "-d 172.18.0.2 -p tcp --dport 6443 -j DROP",
    ]
    assert [line.removeprefix(start) for line in rules(TRAFFIC, ROUTES, for_ipv6=True)] == [
        "-p ipv6-icmp --icmpv6-type 135 -j RETURN",
        "-p ipv6-icmp --icmpv6-type 136 -j RETURN",
        "-d fd00::6 -j DROP",
    ]


def test_chains_of_other_labs_differ_and_fit_iptables():
    assert chain_name("lab", "fault") != chain_name("other", "fault")
    assert len(TRAFFIC.sent_chain) <= 28


@pytest.mark.parametrize(
    ("present", "change"),
    [
        ([DB], ""),
        ([], "the pod db-0 was deleted or replaced"),
        ([replace(DB, uid="new")], "the pod db-0 was deleted or replaced"),
        ([replace(DB, addresses=("10.244.1.9",))], "the pod db-0 has a new address"),
        ([DB, SIBLING], "the pod db-1 started after the fault began"),
    ],
)
def test_a_change_of_the_pods_ends_the_fault(present, change):
    assert pod_change([DB], present) == change


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"mode": ""}, None),
        ({"mode": "nftables", "iptables": {"masqueradeAll": True}}, None),
        ({"mode": "iptables", "iptables": {"masqueradeAll": True}}, "masqueradeAll"),
        ({"mode": "ipvs"}, "IPVS"),
        (None, "no kube-proxy"),
    ],
)
def test_a_proxy_that_hides_a_caller_is_refused(settings, reason):
    found = why_unsupported_proxy(settings)
    assert reason in found if reason else not found


def test_the_record_of_a_fault_is_read_back_and_cannot_carry_a_command():
    fault = Fault("partition-out:db", FaultMode.PARTITION, 1.0, pod="db-0", pod_traffic=TRAFFIC)
    stored = json.loads(json.dumps(fault_json(fault)))
    assert parse_fault(stored) == fault
    stored["podTraffic"]["chain"] += "; reboot"
    with pytest.raises(ValueError, match="iptables chains"):
        parse_fault(stored)


MEMBERS = "partition:*/statefulset/*"


@pytest.mark.parametrize(
    ("arguments", "rows", "more"),
    [
        ([], ["pause:db", "partition:dev"], [MEMBERS]),
        (["partition:*"], ["partition:dev"], [MEMBERS]),
        (["db"], ["pause:db"], ["partition:db"]),
        (["partition:db"], ["partition:db/db-0"], []),
        (["*", MEMBERS], ["pause:db", "partition:dev", "partition:db/db-0"], []),
    ],
    ids=str,
)
def test_a_sweep_cuts_off_members_only_if_an_argument_selects_nothing_else(arguments, rows, more):
    on_request = OptIn("ask", has_row=False, own_target="*/statefulset/*")
    possible = [
        Experiment("pause", TRAFFIC.target, "db"),
        Experiment("partition", "cluster/dev", "dev"),
        Experiment("partition", TRAFFIC.target, "db/db-0", pod="db-0", opt_in=on_request),
    ]
    assert list(map(str, select(possible, arguments, (), ()))) == rows
    assert requests_for_more(possible, arguments, ()) == more


WEB = PodPlace("shop", "web", "u2", "worker", ("10.244.1.7",))
REFUSAL = replace(
    TRAFFIC, peers=("dev/shop/deployment/web",), peer_pods=(WEB,), loss=0.0, api_endpoints=(), refuses=True
)
WITH_HOST = replace(REFUSAL, peers=(*REFUSAL.peers, "host"), pod_subnets=("10.244.1.0/24",))


@pytest.mark.parametrize(
    ("mode", "traffic"),
    [
        (FaultMode.REFUSE, WITH_HOST),
        (FaultMode.PARTITION, replace(TRAFFIC, api_nodes=(("cp", "172.18.0.2"),))),
    ],
)
def test_a_refusal_and_the_api_servers_nodes_are_stored(mode, traffic):
    fault = Fault(f"{mode}:dev/shop/statefulset/db", mode, 1.0, pod_traffic=traffic)
    assert parse_fault(json.loads(json.dumps(fault_json(fault)))) == fault


@pytest.mark.parametrize(
    ("pods", "peer_pods", "drops"),
    [
        pytest.param((DB,), (), True, id="the target is cut off from all"),
        pytest.param((WEB,), (), True, id="the peer is cut off from all"),
        pytest.param((DB,), (WEB,), True, id="the target is cut off from the peer"),
        pytest.param((WEB,), (DB,), True, id="the peer is cut off from the target"),
        pytest.param((DB,), (SIBLING,), False, id="the target is cut off from another"),
        pytest.param((SIBLING,), (), False, id="another is cut off from all"),
    ],
)
def test_which_partitions_would_drop_a_refusals_resets(pods, peer_pods, drops):
    other = replace(TRAFFIC, pods=pods, peer_pods=peer_pods, peers=("peer",) if peer_pods else ())
    assert would_drop_resets(other, REFUSAL) == drops


@pytest.mark.parametrize(
    ("kind", "owner", "labels", "target"),
    [
        ("ReplicaSet", "web-5d8", {"pod-template-hash": "5d8"}, "deployment/web"),
        ("ReplicaSet", "web-5d8", {}, "replicaset/web-5d8"),
        ("StatefulSet", "db", {}, "statefulset/db"),
        ("DaemonSet", "agent", {}, "pod/one"),
    ],
)
def test_a_pod_is_named_by_the_workload_that_a_fault_can_take(kind, owner, labels, target):
    owners = [{"apiVersion": "apps/v1", "kind": kind, "name": owner, "controller": True}]
    pod = {"metadata": {"namespace": "shop", "name": "one", "labels": labels, "ownerReferences": owners}}
    assert target_of("dev", pod) == f"dev/shop/{target}"
