"""Build topology documents for tests."""

import json

from grid.contract.digest import stable_id


def topology(*clusters, **changes) -> bytes:
    scope = {"network": "production", "gateway": "edge-us-east"}
    version = "topology.grid.praxis.fast/v1alpha1"
    return json.dumps({"api_version": version, **scope, "clusters": clusters, **changes}).encode()


def backend(name="backend-a", port=8000, **changes):
    return {"name": name, "address": f"127.0.0.1:{port}", "transport": "plaintext", **changes}


def hop(name, site, address):
    tls = {"transport": "mutual_tls", "sni": f"{site}.grid.internal"}
    return {"name": name, "address": address, "provider_hop": True, "site": site, **tls}


def credential(secret="keys", key="token", **changes):
    return {"strategy": "bearer_token", "secret": secret, "key": key, **changes}


def route(site, cluster, to, model="shared-model"):
    return {"candidate_id": stable_id("inference_model", model, site, cluster), "model": model, "cluster": to}
