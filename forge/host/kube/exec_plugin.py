"""Run a kubeconfig's `exec` credential plugin with the library's ExecProvider, and cache the result.

The library's loader only logs a plugin's failure and continues anonymously, so Forge calls the provider
itself. Errors quote the plugin's stderr and never its stdout.
"""

import base64
import json
import math
import sys
import threading
import time
from collections.abc import Mapping
from dataclasses import field
from datetime import datetime
from typing import Any

from kubernetes.config.config_exception import ConfigException
from kubernetes.config.exec_provider import ExecProvider
from kubernetes.config.kube_config import ConfigNode

from forge.errors import OperationFailed, ToolMissing
from forge.host.kube.kubeconfig import InvalidKubeconfig, KubeContext
from forge.threads import CallAbandoned, call_until
from praxis_frozen import Frozen

TIMEOUT_S = 60.0
"""How many seconds a kubeconfig's credential plugin may run when there is no terminal.

Without a terminal, a plugin that waits for the user to log in would never return.
"""
_EXPIRY_MARGIN_S = 10.0
_VERSIONS = ("client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1")
_MIN_SECRET_LENGTH = 4


class ExecCredential(Frozen):
    """The credential that a kubeconfig's `exec` plugin printed, as the fields of a kubeconfig user.

    `expires_at` is a Unix time in seconds, or infinity if the plugin gave none.
    """

    user: Mapping[str, str] = field(repr=False)
    expires_at: float

    @property
    def is_expired(self) -> bool:
        return time.time() >= self.expires_at - _EXPIRY_MARGIN_S


_cache: dict[str, ExecCredential] = {}
_locks: dict[str, threading.Lock] = {}


def get_credential(context: KubeContext, rejected: ExecCredential | None = None) -> ExecCredential | None:
    """Return the credential from a context's `exec` plugin, which runs only if none is cached.

    The plugin runs again if the cached credential has expired or is the *rejected* one. Returns None without
    a plugin, or if the user has a static credential, which kubectl prefers too.
    Raises InvalidKubeconfig, ToolMissing FG0741, OperationFailed FG0753.
    """
    plugin = context.user.get("exec")
    if not plugin or any(context.user.get(key) for key in ("token", "tokenFile", "client-certificate-data")):
        return None
    key = json.dumps([plugin, context.cluster], sort_keys=True)
    with _locks.setdefault(key, threading.Lock()):
        cached = _cache.get(key)
        if cached is None or cached is rejected or cached.is_expired:
            _cache[key] = _run(plugin, context.cluster)
        return _cache[key]


def _run(plugin: Any, cluster: Mapping[str, Any]) -> ExecCredential:
    interactive = sys.stdout.isatty()  # the provider's own rule
    provider = _provider(plugin, cluster, interactive=interactive)
    deadline = math.inf if interactive else time.monotonic() + TIMEOUT_S
    try:
        status = call_until(provider.run, lambda: time.monotonic() > deadline)
    except CallAbandoned:
        raise _failed(plugin, f"it did not finish within {TIMEOUT_S:g} s") from None
    except FileNotFoundError, PermissionError:
        raise _not_installed(plugin) from None
    except (ConfigException, OSError) as error:
        raise _failed(plugin, str(error).removeprefix("exec: ")) from None
    except AttributeError, TypeError, ValueError, RecursionError:
        # On a terminal, the provider raises AttributeError for a plugin that exits with an error.
        raise _failed(plugin, "it printed no ExecCredential") from None
    return _parse(plugin, status if isinstance(status, dict) else {})


def _provider(plugin: Any, cluster: Mapping[str, Any], *, interactive: bool) -> ExecProvider:
    if not isinstance(plugin, dict) or not plugin.get("command"):
        raise InvalidKubeconfig("exec has no command")
    if plugin.get("apiVersion") not in _VERSIONS:
        raise InvalidKubeconfig(
            f"exec has apiVersion {plugin.get('apiVersion')!r}; use {' or '.join(_VERSIONS)}"
        )
    if plugin.get("interactiveMode") == "Always" and not interactive:
        raise InvalidKubeconfig(f"the credential plugin {plugin['command']} needs a terminal")
    try:
        env = [{"name": row["name"], "value": str(row.get("value") or "")} for row in plugin.get("env") or ()]
        config = {**plugin, "env": env, "args": [str(argument) for argument in plugin.get("args") or ()]}
        return ExecProvider(ConfigNode("exec", config), None, ConfigNode("cluster", dict(cluster)))
    except ConfigException, KeyError, TypeError:
        raise InvalidKubeconfig("exec has malformed env or args") from None


def _parse(plugin: Mapping[str, Any], status: Mapping[str, Any]) -> ExecCredential:
    certificate, key = (str(status.get(name) or "") for name in ("clientCertificateData", "clientKeyData"))
    if bool(certificate) != bool(key) or not (certificate or status.get("token")):
        raise _failed(plugin, "it printed neither a token nor a certificate with its key")
    user = {
        "token": str(status.get("token") or ""),
        "client-certificate-data": base64.b64encode(certificate.encode()).decode(),
        "client-key-data": base64.b64encode(key.encode()).decode(),
    }
    expiry = status.get("expirationTimestamp")
    try:
        return ExecCredential(user, datetime.fromisoformat(str(expiry)).timestamp() if expiry else math.inf)
    except ValueError:
        raise _failed(plugin, "its expirationTimestamp is not an RFC 3339 time") from None


def _not_installed(plugin: Mapping[str, Any]) -> ToolMissing:
    return ToolMissing(
        "FG0741",
        f"the command {plugin['command']!r} is missing",
        why="the kubeconfig uses it as a credential plugin, but it is not on PATH or not executable",
        hint=" ".join(str(plugin.get("installHint") or "install it, or use another context").split())[:500],
        changed=False,
    )


def _failed(plugin: Mapping[str, Any], message: str) -> OperationFailed:
    for value in sorted((str(row.get("value")) for row in plugin.get("env") or ()), key=len, reverse=True):
        if len(value) >= _MIN_SECRET_LENGTH:
            message = message.replace(value, "***")
    first, *rest = (line.rstrip()[:500] for line in message.splitlines() if line.strip())
    return OperationFailed(
        "FG0753",
        f"the credential plugin {plugin['command']!r} failed",
        why=first,
        hint="log in again, then check that kubectl can reach the cluster",
        changed=False,
        detail=tuple(rest[-10:]),
    )
