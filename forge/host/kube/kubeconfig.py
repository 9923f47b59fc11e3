"""Extract one self-contained context from kubeconfig files, like `kubectl config view --minify --flatten`.

Forge keeps such a copy for each cluster. The `kubernetes` library's KubeConfigMerger is not used, because it
cannot produce one, rejects empty files and quotes credentials in its errors.
"""

import base64
import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from pathlib import Path
from typing import Any

import yaml

from praxis_frozen import Frozen

_PEM_FILES = ("certificate-authority", "client-certificate", "client-key")


class InvalidKubeconfig(Exception):
    """A kubeconfig is unreadable, incomplete or invalid."""


class KubeContext(Frozen):
    """A kubeconfig context with the fields of its cluster and user."""

    context: str
    cluster: Mapping[str, Any]
    user: Mapping[str, Any] = field(repr=False)
    namespace: str = ""

    @property
    def server(self) -> str:
        return str(self.cluster["server"])

    @property
    def ca(self) -> bytes:
        """The CA certificates as PEM; empty if the system's trust store applies."""
        return base64.b64decode(self.cluster.get("certificate-authority-data") or "")

    def with_server(self, server: str) -> KubeContext:
        return replace(self, cluster={**self.cluster, "server": server})

    def with_name(self, context: str) -> KubeContext:
        return replace(self, context=context)

    def text(self) -> bytes:
        """Serialize as a kubeconfig with only this context."""
        return serialize([self])


def with_distinct_names(contexts: Mapping[str, KubeContext]) -> dict[str, KubeContext]:
    """Append the cluster's name, which is the key, to each context whose name an earlier one has.

    Two existing clusters can have the same context name, as the kubeconfigs of k3s or kubeadm do. kubectl
    refuses a file in which a name is repeated.
    """
    distinct: dict[str, KubeContext] = {}
    for cluster, context in contexts.items():
        name = context.context
        while any(name == earlier.context for earlier in distinct.values()):
            name = f"{name}-{cluster}"
        distinct[cluster] = context.with_name(name)
    return distinct


def serialize(contexts: Sequence[KubeContext]) -> bytes:
    """Build a kubeconfig, as JSON, whose current context is the first one."""
    document: dict[str, Any] = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [],
        "users": [],
        "contexts": [],
    }
    for context in contexts:
        name, namespace = context.context, {"namespace": context.namespace} if context.namespace else {}
        document["clusters"].append({"name": name, "cluster": dict(context.cluster)})
        document["users"].append({"name": name, "user": dict(context.user)})
        document["contexts"].append({"name": name, "context": {"cluster": name, "user": name, **namespace}})
        document.setdefault("current-context", name)
    return json.dumps(document, indent=1).encode() + b"\n"


def read(path: Path, context: str | None = None) -> KubeContext:
    """Read a context from one file, by default its current one. Raises InvalidKubeconfig."""
    document = _load(path)
    return pick(document, context or str(document.get("current-context") or ""), str(path))


def extract(context: str, environ: Mapping[str, str]) -> KubeContext:
    """Read a context from the user's kubeconfig files, those in KUBECONFIG or else ~/.kube/config.

    As in kubectl, the first definition of a name wins. Raises InvalidKubeconfig.
    """
    files = paths(environ)
    documents = [_load(path) for path in files if path.exists()]
    merged = {
        section: [entry for document in documents for entry in _entries(document, section)]
        for section in ("clusters", "users", "contexts")
    }
    return pick(merged, context, os.pathsep.join(map(str, files)))


def paths(environ: Mapping[str, str]) -> list[Path]:
    """Return the files in KUBECONFIG, or ~/.kube/config."""
    listed = [Path(path) for path in environ.get("KUBECONFIG", "").split(os.pathsep) if path]
    return listed or [Path(environ.get("HOME", "/")) / ".kube" / "config"]


class _KubeconfigLoader(yaml.SafeLoader):
    """Keep timestamps and binary values as text, so that a context can be written as JSON."""


for _tag in ("timestamp", "binary", "value"):
    _KubeconfigLoader.add_constructor(f"tag:yaml.org,2002:{_tag}", lambda _, node: str(node.value))


def parse(text: str | bytes) -> dict[str, Any]:
    """Parse a kubeconfig from JSON or from the first YAML document.

    Raises ValueError, which never quotes the text, because that holds credentials.
    """
    try:
        document = json.loads(text)
    except ValueError:
        try:
            document = next(yaml.load_all(text, _KubeconfigLoader), None)
        except yaml.YAMLError as error:
            mark = getattr(error, "problem_mark", None)
            raise ValueError(f"invalid YAML at line {mark.line + 1}" if mark else "invalid YAML") from None
    if not isinstance(document, dict | None):
        raise ValueError("the document is not a mapping")
    return document or {}


def _load(path: Path) -> dict[str, Any]:
    """Parse a kubeconfig file, and make the paths in it absolute. Raises InvalidKubeconfig."""
    try:
        document = parse(_read_bytes(path))
    except ValueError as error:
        raise InvalidKubeconfig(f"{path} is not a kubeconfig: {error}") from error
    directory = path.absolute().parent
    for entry in (*_entries(document, "clusters"), *_entries(document, "users")):
        fields = entry.get("cluster") or entry.get("user")
        if isinstance(fields, dict):
            for name in filter(fields.get, (*_PEM_FILES, "tokenFile")):
                fields[name] = str(directory / str(fields[name]))
            plugin = fields.get("exec")
            if isinstance(plugin, dict) and "/" in str(plugin.get("command")):
                plugin["command"] = str(directory / str(plugin["command"]))
    return document


def pick(document: Mapping[str, Any], context: str, source: str) -> KubeContext:
    """Return one context of a parsed kubeconfig, with its certificate and key files embedded as data.

    *source* names the kubeconfig in errors. Raises InvalidKubeconfig.
    """
    selected = _lookup(document, "context", context)
    if selected is None:
        raise InvalidKubeconfig(f"{source} has no context {context!r}")
    cluster = _lookup(document, "cluster", str(selected.get("cluster")))
    user = _lookup(document, "user", str(selected.get("user"))) or {}
    if cluster is None or not cluster.get("server"):
        raise InvalidKubeconfig(f"{source} has no cluster {selected.get('cluster')!r} with a server")
    return KubeContext(
        context, _embed_files(cluster), _embed_files(user), str(selected.get("namespace") or "")
    )


def _entries(document: Mapping[str, Any], section: str) -> list[dict[str, Any]]:
    entries = document.get(section)
    return [entry for entry in entries if isinstance(entry, dict)] if isinstance(entries, list) else []


def _lookup(document: Mapping[str, Any], kind: str, name: str) -> dict[str, Any] | None:
    for entry in _entries(document, f"{kind}s"):
        if str(entry.get("name")) == name and isinstance(entry.get(kind), dict):
            return dict(entry[kind])
    return None


def _embed_files(fields: dict[str, Any]) -> dict[str, Any]:
    """Replace the certificate and key paths in a kubeconfig's cluster or user with their `-data` fields.

    A tokenFile stays a path, because the token in it is renewed. Raises InvalidKubeconfig.
    """
    for name in _PEM_FILES:
        if (path := fields.pop(name, None)) and not fields.get(f"{name}-data"):
            fields[f"{name}-data"] = base64.b64encode(_read_bytes(Path(path))).decode()
        try:
            base64.b64decode("".join(str(fields.get(f"{name}-data") or "").split()), validate=True)
        except ValueError:
            raise InvalidKubeconfig(f"{name}-data is not valid base64") from None
    return fields


def _read_bytes(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise InvalidKubeconfig(f"{path}: {error.strerror}") from error
