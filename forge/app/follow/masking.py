"""Mask a lab's secrets in the logs that `up` prints unasked."""

from __future__ import annotations

from contextlib import suppress

from forge.app.adapters import Adapters
from forge.app.follow.pods import namespaces, running_clusters
from forge.app.lab import Lab
from forge.app.log_bundle import add_secret_values
from forge.app.monitor.masking import Masker
from forge.errors import ForgeError
from forge.spec.redaction.origins import known_values


def learn_secrets(masker: Masker, lab: Lab) -> bool:
    """Add the secrets of forge.yaml, the state and the clusters. Return False if the file cannot be read."""
    try:
        loaded = lab.load()
        state = lab.state()
    except ForgeError:
        return False
    known = known_values(loaded)
    known.secret.update(value.encode() for value in state.secret_captures)
    adapters = Adapters(lab, state.runtime, state.owner)
    for secret in loaded.environment.spec.secrets:
        with suppress(ForgeError):  # not generated yet
            known.secret.add(adapters.material.read_secret(secret.name).rstrip(b"\r\n"))
    for cluster in running_clusters(state):
        with suppress(ForgeError, OSError):
            for namespace in namespaces(adapters, state, cluster):
                for found in adapters.kube(cluster).select(
                    "secrets", namespace, fields="type!=helm.sh/release.v1"
                ):
                    add_secret_values(known, found)
    adapters.close()
    masker.learn(known)
    return True
