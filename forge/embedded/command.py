"""Parse and validate the cluster daemon's command line."""

import argparse
import ipaddress
import re
from collections.abc import Callable
from itertools import combinations
from pathlib import Path
from typing import NoReturn

from forge.embedded import daemon
from forge.embedded.lb import pools

type Range = tuple[int, int]
_NAME = re.compile(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?")
_MAX_NAME_LENGTH = 63
_MAX_PREFIX_LENGTH = 29


def parse(arguments: list[str]) -> daemon.ClusterSettings:
    """Parse the arguments into settings. Exits with code 2 if they are invalid."""
    parser = argparse.ArgumentParser(
        "python -m forge.embedded", description="Run one embedded Kubernetes cluster."
    )
    add = parser.add_argument
    add(
        "--name",
        required=True,
        type=_argument_type(name),
        help="name of the cluster and its kubeconfig context",
    )
    add("--dir", required=True, type=Path, help="directory for the store, certificates and logs")
    add(
        "--listen",
        default="127.0.0.1:0",
        type=_argument_type(listen),
        help="API server address as HOST:PORT; port 0 picks a free one",
    )
    add("--pod-cidr", default=daemon.POD_CIDR, type=_argument_type(cidr), help="loopback addresses for pods")
    add(
        "--service-cidr",
        default=daemon.SERVICE_CIDR,
        type=_argument_type(cidr),
        help="loopback addresses for Services",
    )
    add(
        "--lb-pool",
        default="",
        type=_argument_type(pool),
        help="addresses for Services of type LoadBalancer: A-B or CIDR",
    )
    add("--images", type=Path, help="file that maps images to commands")
    add("--lab-services", type=Path, help="folder with the records of the services whose names pods resolve")
    add("--api-only", action="store_true", help="serve the API without running pods or Services")
    add("--lb-interface", default="", help="network interface on which to expose load-balancer addresses")
    given = parser.parse_args(arguments)
    for first, second in combinations(_ranges(given.pod_cidr, given.service_cidr, given.lb_pool), 2):
        _reject_overlap(parser.error, first, second)
    host, port = given.listen
    return daemon.ClusterSettings(
        given.name, given.dir, host, port, given.pod_cidr, given.service_cidr,
        given.lb_pool, given.images, not given.api_only, given.lb_interface, given.lab_services,
    )  # fmt: skip


def _argument_type[T](check: Callable[[str], T]) -> Callable[[str], T]:
    """Wrap a validator so that argparse prints its ValueError message instead of a generic one."""

    def read(text: str) -> T:
        try:
            return check(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return read


def name(text: str) -> str:
    """Validate the cluster name, which also names the Node and the kubeconfig context."""
    if not _NAME.fullmatch(text) or len(text) > _MAX_NAME_LENGTH:
        raise ValueError(f"{text!r} is not a valid name: use up to {_MAX_NAME_LENGTH} of a-z, 0-9, - and .")
    return text


def listen(text: str) -> tuple[str, int]:
    """Parse `HOST:PORT` or `:PORT`. Raises ValueError."""
    host, _, port = text.rpartition(":")
    if not port.isdigit() or int(port) > 65535:
        raise ValueError(f"{text!r} must end with :PORT (0 to 65535)")
    return host or "127.0.0.1", int(port)


def cidr(text: str) -> str:
    """Return *text* if it is an IPv4 CIDR of size /29 or larger. Raises ValueError otherwise."""
    network = ipaddress.IPv4Network(text)
    if network.prefixlen > _MAX_PREFIX_LENGTH:
        raise ValueError(f"{text} has too few addresses: use a /{_MAX_PREFIX_LENGTH} or larger network")
    return text


def pool(text: str) -> str:
    """Validate a comma-separated list of address ranges and CIDRs. Raises ValueError."""
    pools.parse_pool(text)
    return text


def _ranges(pods: str, services: str, lb_pool: str) -> list[tuple[str, Range]]:
    found = [("--pod-cidr", pools.parse_range(pods)), ("--service-cidr", pools.parse_range(services))]
    chosen = pools.parse_pool(lb_pool)
    return found + [("--lb-pool", one) for one in (chosen.ranges if chosen else ())]


def _reject_overlap(
    refuse: Callable[[str], NoReturn], first: tuple[str, Range], second: tuple[str, Range]
) -> None:
    if first[1][0] <= second[1][1] and second[1][0] <= first[1][1]:
        refuse(f"{first[0]} and {second[0]} overlap: use separate address ranges")
