"""The command line of `grid-operator`."""

import argparse
import os
from pathlib import Path

from praxis_version import VERSION

_ENVIRONMENT = """\
environment:
  GRID_SITE             name of the local GridSite (required)
  GRID_NAMESPACE        namespace of the operator's Lease, Secret and ConfigMaps (grid-system)
  GRID_TLS_DIR          directory with tls.crt, tls.key and ca.crt (/etc/grid/site-tls)
  GRID_PROBE_AUTH_DIR   directory with tokens and certificates for scrapes (/etc/grid/probe-credentials)
  GRID_ADMIN_ADDR       host:port for /livez /readyz /metrics /status (POD_IP or 127.0.0.1, 9090)
  GRID_LEASE_S          leader Lease duration in seconds (15)
  GRID_PROBE_EVERY_S    seconds between gateway probes (2)
  GRID_SWIM_BIND        ip:port to listen on for gossip (POD_IP or 127.0.0.1, 7946)
  GRID_SWIM_ADVERTISE   gossip host:port advertised to other sites (the bind address)
  GRID_SWIM_SERVICE     Service whose load balancer address is the default of GRID_SWIM_ADVERTISE
  GRID_GATEWAY_SERVICE  namespace/name:port of the local gateway's Service
  GRID_GATEWAY_LOCAL    host:port at which this site reaches its own provider gateway (its gatewayEndpoint)
  GRID_TEST_FAULTS      1 enables gossip fault injection on the admin port, for tests only
  POD_IP                default address for gossip and the admin port (127.0.0.1)
  POD_NAME              name of this replica's Pod (the host name)
  KUBECONFIG            default of --kubeconfig
"""
IN_CLUSTER_HINT = (
    "The leader Pod must be reachable, so run this inside the cluster: kubectl exec -n "
    "grid-system deploy/grid-operator -- grid-operator explain ..."
)


def parser() -> argparse.ArgumentParser:
    cli = argparse.ArgumentParser(
        "grid-operator",
        description="Run the Grid operator, which publishes a routing overlay for each gateway.",
        epilog=_ENVIRONMENT,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    cli.add_argument("--context", default="", help="kubeconfig context (default: the Pod's service account)")
    cli.add_argument(
        "--kubeconfig",
        default=os.environ.get("KUBECONFIG", ""),
        help="kubeconfig file (default: $KUBECONFIG)",
    )
    cli.add_argument(
        "--dir",
        type=Path,
        metavar="FOLDER",
        help="run without Kubernetes, on the folder that `grid-admin join --host` writes",
    )
    cli.add_argument("--check", action="store_true", help="with --dir, validate the folder's files and exit")
    cli.add_argument("--version", action="version", version=f"%(prog)s {VERSION}")
    commands = cli.add_subparsers(dest="command")
    purpose = "how a gateway's routing candidates are ranked"
    explain = commands.add_parser(
        "explain", help=f"show {purpose}", description=f"Show {purpose}. {IN_CLUSTER_HINT}"
    )
    explain.add_argument("--network", required=True, help="name of the GridNetwork")
    explain.add_argument("--gateway", required=True, help="gateway name from the network's spec.gatewayRefs")
    explain.add_argument("--model", default="", help="show only this model")
    explain.add_argument(
        "--namespace",
        default=os.environ.get("GRID_NAMESPACE", "grid-system"),
        help="the operator's namespace",
    )
    explain.add_argument(
        "--url", default="", help="the leader's admin URL (default: found through the Lease)"
    )
    return cli
