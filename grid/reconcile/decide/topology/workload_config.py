"""Render the whole configuration of a cluster-local gateway, which authenticates no client."""

import json

from grid.contract.names import OVERLAY_KEY
from grid.contract.topology import TOPOLOGY_KEY
from grid.crd.network_gateways import ConsumerConfig
from grid.overlay.target import OverlayTarget

CONFIG_KEY = "praxis.yaml"


def workload_config(target: OverlayTarget, config: ConsumerConfig) -> str:
    """Return the `praxis.yaml` of a gateway that serves clients inside the cluster, in JSON syntax.

    The gateway's overlay and topology files must be mounted in the same directory.
    """
    route = {
        "filter": "grid_route",
        "overlay_file": OVERLAY_KEY,
        "expected_overlay_scope": {
            "network": target.network,
            "gateway": target.gateway,
            "local_site": target.site,
        },
        "overlay_age": {"degraded_after_seconds": target.max_age_s, "not_ready_after_seconds": None},
        "session_affinity": {"enabled": True},
        "spread": config.spread or "round_robin",
    }
    filters = [
        {"filter": "request_id"},
        {"filter": "access_log"},
        {"filter": "json_body_field", "field": "model", "header": "X-Model"},
        route,
        {"filter": "credential_inject"},
        {"filter": "load_balancer"},
    ]
    address = f"${{POD_IP:-0.0.0.0}}:{config.listener_port}"
    document = {
        "listeners": [{"name": "workloads", "address": address, "filter_chains": ["route"]}],
        "filter_chains": [{"name": "route", "filters": filters}],
        "topology": {
            "files": [TOPOLOGY_KEY],
            "certs_dir": f"${{CERTS_DIR:-{config.tls_cert_mount_path}}}",
            "credentials_dir": f"${{CREDENTIALS_DIR:-{config.credential_mount_base}}}",
        },
        "admin": {"address": "${ADMIN_IP:-127.0.0.1}:9901", "readiness_address": "${POD_IP:-0.0.0.0}:9903"},
    }
    return json.dumps(document, indent=2) + "\n"
