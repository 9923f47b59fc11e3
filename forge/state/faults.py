"""The JSON encoding of the faults in a lab's state. Decoding raises ValueError, KeyError or TypeError."""

import re
from collections.abc import Mapping
from dataclasses import astuple
from ipaddress import ip_address, ip_network
from typing import Any

from forge.plan.faults import links
from forge.plan.faults.pod_traffic import PodPlace, PodTraffic
from forge.plan.faults.records import ContainerRun, Direction, Fault, FaultMode, Traffic, parse
from forge.plan.values import Key


def fault_json(fault: Fault) -> dict[str, Any]:
    return {
        "name": fault.name,
        "how": fault.mode.value,
        "at": fault.at,
        "replicas": fault.replicas,
        "uid": fault.uid,
        "generation": fault.generation,
        **({"until": fault.until} if fault.until is not None else {}),
        **({"traffic": _traffic_json(fault.traffic)} if fault.traffic else {}),
        **({"volumes": [key.name for key in fault.volumes]} if fault.volumes else {}),
        **({"pod": fault.pod} if fault.pod else {}),
        **({"hadNoPods": True} if fault.had_no_pods else {}),
        **({"unusedVolumes": [key.name for key in fault.unused_volumes]} if fault.unused_volumes else {}),
        **({"container": list(astuple(fault.container))} if fault.container else {}),
        **({"podTraffic": _pod_traffic_json(fault.pod_traffic)} if fault.pod_traffic else {}),
        **({"intactFolders": [key.name for key in fault.intact_folders]} if fault.intact_folders else {}),
    }


def _traffic_json(traffic: Traffic) -> dict[str, Any]:
    return {
        "target": str(traffic.target),
        "peers": list(map(str, traffic.peers)),
        "direction": traffic.direction.value,
        "impairment": list(astuple(traffic.impairment)),
        **({"heldAtTarget": True} if traffic.is_held_at_target else {}),
    }


def _traffic(value: Mapping[str, Any]) -> Traffic:
    target, *peers = (Key.parse(str(end)) for end in (value["target"], *value["peers"]))
    impairment = links.impairment(value["impairment"])
    return Traffic(
        target, tuple(peers), Direction(value["direction"]), impairment, bool(value.get("heldAtTarget"))
    )


def parse_fault(value: Mapping[str, Any]) -> Fault:
    name, how, at = str(value["name"]), FaultMode(value["how"]), float(value["at"])
    traffic = _traffic(value["traffic"]) if "traffic" in value else None
    pod_traffic = _pod_traffic(value["podTraffic"], how) if "podTraffic" in value else None
    between = traffic or pod_traffic
    _ = parse(str(between.target) if between else name)  # raises ValueError for an invalid name
    until = float(value["until"]) if "until" in value else None
    volumes = tuple(Key("volume", str(volume)) for volume in value.get("volumes", ()))
    return Fault(
        name,
        how,
        at,
        int(value["replicas"]),
        str(value["uid"]),
        int(value["generation"]),
        until,
        traffic,
        volumes,
        str(value.get("pod", "")),
        bool(value.get("hadNoPods")),
        tuple(Key("volume", str(volume)) for volume in value.get("unusedVolumes", ())),
        _container_run(*value["container"]) if "container" in value else None,
        pod_traffic,
        tuple(Key("volume", str(volume)) for volume in value.get("intactFolders", ())),
    )


def _container_run(container_id: str, started_at: float) -> ContainerRun:
    return ContainerRun(str(container_id), float(started_at))


def _pod_traffic_json(traffic: PodTraffic) -> dict[str, Any]:
    return {
        "target": traffic.target,
        "peers": list(traffic.peers),
        "direction": traffic.direction,
        "loss": traffic.loss,
        "chain": traffic.chain,
        "pods": [astuple(pod) for pod in traffic.pods],
        "peerPods": [astuple(pod) for pod in traffic.peer_pods],
        "apiEndpoints": list(traffic.api_endpoints),
        "nodeRuns": dict(traffic.node_runs),
        **({"apiNodes": list(traffic.api_nodes)} if traffic.api_nodes else {}),
        **({"podSubnets": list(traffic.pod_subnets)} if traffic.pod_subnets else {}),
    }


def _pod_traffic(value: Mapping[str, Any], how: FaultMode) -> PodTraffic:
    """Decode a fault between pods. Its chain and addresses become part of commands, so they are checked."""
    chain = str(value["chain"])
    if not re.fullmatch("FORGE-POD-[0-9a-f]+", chain):
        raise ValueError(f"{chain!r} is not the name of one of Forge's iptables chains")
    return PodTraffic(
        str(value["target"]),
        tuple(map(str, value["peers"])),
        Direction(value["direction"]).value,
        float(value["loss"]),
        chain,
        tuple(map(_pod_place, value["pods"])),
        tuple(map(_pod_place, value["peerPods"])),
        tuple((str(ip_address(address)), int(port)) for address, port in value["apiEndpoints"]),
        tuple((str(node), str(run)) for node, run in value["nodeRuns"].items()),
        tuple((str(node), str(ip_address(address))) for node, address in value.get("apiNodes", ())),
        how is FaultMode.REFUSE,
        tuple(str(ip_network(subnet)) for subnet in value.get("podSubnets", ())),
    )


def _pod_place(value: list[Any]) -> PodPlace:
    namespace, name, uid, node, addresses = value
    return PodPlace(
        str(namespace), str(name), str(uid), str(node), tuple(str(ip_address(a)) for a in addresses)
    )
