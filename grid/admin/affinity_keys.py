"""The affinity keys of a site's edge, and their rotation.

An edge encrypts the IDs of stored responses with the key in use, and decrypts them with any accepted key.
Clients keep those IDs and may bring them to any edge, so a rotation takes these steps, each at all sites:

    add      accept the new key
    switch   use it, and go on accepting the earlier ones
    retire   drop the earlier ones, and with them their IDs

A machine has the keys as two files, and a cluster as two entries of the Secret `edge-keys`.
"""

import base64
import json
from typing import Final, NamedTuple

from grid.admin import host, site_secrets
from grid.admin.documents import NAMESPACE
from grid.admin.folder import AdminError, GridFolder
from grid.contract.accepted_keys import SUFFIX, parse_accepted, render_accepted

_IN_USE: Final = "affinity-key"
_ACCEPTED: Final = _IN_USE + SUFFIX
_SECRET: Final = "edge-keys"  # noqa: S105 - a name


class AffinityKeys(NamedTuple):
    """An edge's affinity keys, which encrypt and decrypt the IDs of stored responses.

    Attributes:
        in_use: The key that encrypts new IDs.
        accepted: All keys that the edge decrypts IDs with, including `in_use`.
    """

    in_use: bytes
    accepted: frozenset[bytes]

    @classmethod
    def of(cls, in_use: bytes, *others: bytes) -> AffinityKeys:
        return cls(in_use, frozenset((in_use, *others)))

    def files(self) -> dict[str, bytes]:
        """Return the key files' contents by name, in an order that is safe to write while an edge runs."""
        return {_ACCEPTED: render_accepted(sorted(self.accepted)), _IN_USE: self.in_use}


def after_step(held: AffinityKeys, invited: AffinityKeys, newest: bytes, step: str) -> AffinityKeys:
    """Return the affinity keys that an edge has after one step of the rotation to the key *newest*.

    *held* are its current keys, and *invited* those of its latest invitation. The step `add` accepts the
    invited keys, `switch` encrypts with *newest*, and `retire` drops all other keys. Raises AdminError if an
    earlier step was skipped.
    """
    if newest not in held.accepted:
        if step != "add":
            raise AdminError("run --step add at every site first")
        return AffinityKeys(held.in_use, held.accepted | invited.accepted)
    if step == "switch":
        return AffinityKeys(newest, held.accepted)
    if step != "add" and held.in_use != newest:
        raise AdminError("run --step switch at every site first")
    return AffinityKeys.of(newest) if step == "retire" else held


def read_held(folder: GridFolder, site: str) -> AffinityKeys | None:
    """Read the affinity keys of a site's edge from its key files or its `edge-keys` Secret manifest.

    Returns None if the site's folder has neither. Raises AdminError if they are unreadable.
    """
    private = f"{site}/secrets"
    if folder.has(f"{private}/{_IN_USE}"):
        in_use = folder.read(f"{private}/{_IN_USE}", bytes, "restore it", is_text=False)
        if not folder.has(f"{private}/{_ACCEPTED}"):
            return AffinityKeys.of(in_use)
        others = folder.read(f"{private}/{_ACCEPTED}", parse_accepted, "copy it from another edge")
        return AffinityKeys.of(in_use, *others)
    name = site_secrets.secret_file(site, _SECRET)
    if not folder.has(name):
        return None
    data = site_secrets.read_secret(folder, site, _SECRET)
    try:
        return AffinityKeys.of(data[_IN_USE], *parse_accepted(data.get(_ACCEPTED, b"")))
    except KeyError, ValueError:
        raise AdminError(f"{folder.root / name} has no valid affinity keys; restore it") from None


def write_held(folder: GridFolder, site: str, keys: AffinityKeys) -> None:
    """Replace the affinity keys in a site's folder, and report how they reach the site's edge.

    For a site on Kubernetes, a patch file for its Secret is written too.
    """
    if host.is_host(folder, site):
        _write_files(folder, site, keys)
    else:
        _write_patch(folder, site, keys)


def _write_files(folder: GridFolder, site: str, keys: AffinityKeys) -> None:
    for name, content in keys.files().items():
        folder.write(f"{site}/secrets/{name}", content)
    folder.report(
        f"the edge of {site} reads them by itself, if its affinity.secret_file is secrets/{_IN_USE}"
    )


def _write_patch(folder: GridFolder, site: str, keys: AffinityKeys) -> None:
    """Update the keys in the `edge-keys` Secret, and write a patch file for `kubectl patch`.

    The patch is needed because applying the whole Secret would bring back the site's first API keys.
    """
    data = site_secrets.read_secret(folder, site, _SECRET)
    site_secrets.replace_data(folder, site, {_SECRET: data | keys.files()})
    encoded = {name: base64.b64encode(content).decode() for name, content in keys.files().items()}
    # `kubectl apply -f FOLDER` skips files with this suffix, so it does not mistake the patch for a manifest.
    patch = f"{site}/secrets/{_SECRET}.patch"
    folder.write(patch, json.dumps({"data": encoded}).encode())
    command = f"kubectl patch secret {_SECRET} -n {NAMESPACE} --type merge --patch-file {folder.root / patch}"
    folder.report(f"next: `{command}`")
