"""Write Secrets as files for the operator and the gateways, as a kubelet does for pods."""

import base64
import shutil
import tempfile
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from grid import atomic
from grid.contract.names import PROBE_SECRET, SITE_SECRET
from grid.folder.layout import CREDENTIALS, TLS
from grid.kube.api import GRID_NETWORK, INFERENCE_PROVIDER, SECRET, Document

_CURRENT: Final = "..data"
type Files = Mapping[str, bytes]


def mount_secrets(root: Path, documents: Collection[Document], namespace: str) -> None:
    """Make the files of the site's certificate and credentials match *documents*. Blocks; raises OSError."""
    secrets = {}
    for secret in _of_kind(documents, SECRET.name):
        if secret["metadata"]["namespace"] == namespace:
            files = {key: base64.b64decode(value) for key, value in secret["data"].items()}
            secrets[secret["metadata"]["name"]] = files
    identity = dict(secrets.get(SITE_SECRET, {}))
    if not _of_kind(documents, GRID_NETWORK.name):
        # The Secret's own `ca.crt` dates from the last renewal, so it may contain a CA that has been removed
        # from the grid since.
        identity.pop("ca.crt", None)
    _mount(root / TLS, identity | _ca_file(documents))

    names = _credential_names(documents) & secrets.keys()
    (root / CREDENTIALS).mkdir(exist_ok=True)
    for name in names:
        _mount(root / CREDENTIALS / name, secrets[name])
    for folder in (root / CREDENTIALS).iterdir():
        if folder.name not in names:
            shutil.rmtree(folder)


def mounted_secrets(root: Path, namespace: str) -> list[Document]:
    """Return the Secrets that `mount_secrets` last wrote. Blocks; raises OSError."""
    folders = {folder.name: folder for folder in (root / CREDENTIALS).glob("*")}
    folders[SITE_SECRET] = root / TLS
    secrets = []
    for name, folder in folders.items():
        data = {
            path.name: base64.b64encode(path.read_bytes()).decode() for path in folder.glob(f"{_CURRENT}/*")
        }
        metadata = {"name": name, "namespace": namespace}
        if data:
            secrets.append({"apiVersion": "v1", "kind": SECRET.name, "metadata": metadata, "data": data})
    return secrets


def _of_kind(documents: Collection[Document], kind: str) -> list[Document]:
    return [document for document in documents if document["kind"] == kind]


def _ca_file(documents: Collection[Document]) -> dict[str, bytes]:
    """Return `{"ca.crt": PEM}` with the CA bundles of all GridNetworks, or {} if none has one.

    With this file, gateways trust the same CAs as the operator.
    """
    bundles = []
    for network in _of_kind(documents, GRID_NETWORK.name):
        trust = network["spec"].get("trust")
        if trust:
            bundles.append(trust["caBundle"].strip() + "\n")
    return {"ca.crt": "".join(bundles).encode()} if bundles else {}


def _credential_names(documents: Collection[Document]) -> set[str]:
    names = {PROBE_SECRET}
    for provider in _of_kind(documents, INFERENCE_PROVIDER.name):
        auth = provider["spec"].get("auth") or {}
        if reference := auth.get("secretRef"):
            names.add(reference["name"])
    return names


def _mount(folder: Path, files: Files) -> None:
    """Replace all of a folder's files atomically, so that no reader sees a key with the wrong certificate.

    As in a kubelet's Secret volume, each file is a link into `..data`, which is a link to the current
    version.
    """
    folder.mkdir(exist_ok=True)
    current = folder / _CURRENT
    if not current.exists() or files != {path.name: path.read_bytes() for path in current.iterdir()}:
        version = Path(tempfile.mkdtemp(prefix="..", dir=folder))
        for name, content in files.items():
            atomic.write(version / name, content, 0o600)
        link = version.with_name(f"{version.name}.link")
        link.symlink_to(version.name)
        link.replace(current)
    for name in files:
        if not (folder / name).is_symlink():
            (folder / name).unlink(missing_ok=True)
            (folder / name).symlink_to(f"{_CURRENT}/{name}")
    in_use = {*files, _CURRENT, current.resolve().name}
    for path in folder.iterdir():
        if path.name in in_use:
            continue
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
