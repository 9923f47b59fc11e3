"""Search the lab's logs, configuration and status pages for its secrets."""

from pathlib import Path

from e2e.lab.fleet import EDGES
from e2e.lab.grid_lab import CLUSTERS, GridLab
from e2e.lab.kube import CORE, GRID
from e2e.runner.scenario import Check, CheckFailed, CheckPending, Evidence, ScenarioContext

_SECRETS = ("demo-api-key", "provider-token", "affinity-key")
_HOPS = 3
"""The number of components that log each request: the edge, provider gateway and model server."""


def no_secret_visible(request: str) -> Check:
    """Return a check that no credential appears in the lab's logs, configuration or status pages.

    It searches for the client's API key, the provider's token, the affinity key and any secrets that the
    scenario made. As a positive control, the search must find the ID of the response stored as *request* in
    three places, one for each hop.
    """

    def check(run: ScenarioContext) -> Evidence:
        texts = _texts(run.lab)
        secrets = {name: _read(run.lab.state / "secrets" / name / "value").strip() for name in _SECRETS}
        secrets |= run.memory.get("secrets", {})  # those that the scenario made
        for name, secret in secrets.items():
            if places := [place for place, text in texts.items() if secret in text]:
                raise CheckFailed(f"{name} is visible in {', '.join(places)}")
        hops = sum(run.recall(request).request_id in text for text in texts.values())
        if hops < _HOPS:
            raise CheckPending(f"the logs are incomplete: only {hops} of {_HOPS} have the control request")
        size = sum(map(len, texts.values()))
        return Evidence("no secret found", f"{len(secrets)} secrets, {len(texts)} places, {size} characters")

    return check


def _texts(lab: GridLab) -> dict[str, str]:
    """Return the logs, configuration and status output to search for secrets, by their origin."""
    texts = {
        "forge status": lab.forge("status", "--output", "json", codes=(0, 6)),
        "forge plan": lab.forge("plan", "--output", "json"),
        "forge state": _read(lab.state / "state.json"),
    }
    for edge in EDGES:
        for path in ("/status", "/config", "/metrics"):
            texts[f"edge-{edge} {path}"] = lab.admin(edge, path).body.decode()
        texts[f"overlay file of edge-{edge}"] = _read(lab.overlay_file(edge))
    for service in lab.addresses:
        texts[f"log of {service}"] = "\n".join(line.text for line in lab.api.logs(service))
    for cluster in CLUSTERS:
        kube = lab.kube(cluster)
        for plural in ("gridnetworks", "gridsites", "inferenceproviders"):
            texts[f"{cluster} {plural}"] = str(kube.items(f"{GRID}/{plural}"))
        for config in kube.items(f"{CORE}/configmaps"):
            texts[f"{cluster} ConfigMap {config['metadata']['name']}"] = str(config.get("data"))
        for pod in kube.items(f"{CORE}/pods"):
            name = pod["metadata"]["name"]
            texts[f"{cluster} log of {name}"] = "\n".join(kube.log(name))
            texts[f"{cluster} pod {name}"] = str(pod["spec"]) + str(pod["status"])
    return texts


def _read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace")
