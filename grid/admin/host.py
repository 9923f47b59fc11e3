"""Write and update the folder of a site without Kubernetes."""

import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import yaml

from grid.admin import documents, host_check, host_documents, systemd
from grid.admin.documents import NAMESPACE, HostOptions, SiteOptions
from grid.admin.folder import AdminError, GridFolder
from grid.admin.grid_ca import GRID_VALUES
from grid.admin.invitation import Invitation
from grid.crd.network import NetworkTrust
from grid.folder import layout, state
from grid.folder.declared import read_declared
from grid.folder.layout import FolderError
from grid.folder.mounts import mount_secrets
from grid.mesh.addresses import join
from grid.mesh.site_trust import is_revoked
from grid.seal.chain import authorities

_BY_HAND = f"copy `trust` from {GRID_VALUES} to its spec by hand"


def is_host(folder: GridFolder, site: str) -> bool:
    return folder.has(f"{site}/{layout.RESOURCES}")


def write_files(
    folder: GridFolder, invitation: Invitation, trust: NetworkTrust, options: SiteOptions, host: HostOptions
) -> None:
    """Write the resources, configurations and systemd units that a site without Kubernetes lacks.

    Existing files are kept. The folder is then checked as its operator would check it, the state folder is
    prepared, and the next steps are reported.
    """
    site = invitation.site
    root = folder.root / site
    usage_file = layout.USAGE_FILE_OF_0_5 if (root / layout.USAGE_FILE_OF_0_5).exists() else layout.USAGE_FILE
    files = host_documents.site_files(
        site, invitation.seeds, trust, invitation.grant(), options, host, usage_file=usage_file
    )
    if host.has_provider or usage_file == layout.USAGE_FILE:
        _prepare_usage(root)
    for name, unit in systemd.units(site, root.absolute(), sys.executable, host).items():
        files[f"systemd/{name}"] = unit
    for name, content in files.items():
        folder.create_editable(f"{site}/{name}", content)
    host_check.check_folder(folder, site)
    if not (root / layout.TLS).exists():
        _prepare_state(root)
    folder.report(f"seed for other sites: {join(host.address, host_documents.GOSSIP_PORT)}")
    folder.report(f"next: `systemctl --user enable --now {root.absolute()}/systemd/*.service`")


def _prepare_usage(root: Path) -> None:
    """Create the folder for the gateways' usage records, closed to other users.

    Its `.gitignore` makes git keep the folder, but not the records.
    """
    try:
        (root / layout.USAGE).mkdir(0o700, exist_ok=True)
        (root / layout.USAGE / ".gitignore").write_text("*\n!.gitignore\n")
    except OSError as error:
        raise AdminError(f"cannot write {root / layout.USAGE}: {error.strerror}") from None


def _prepare_state(root: Path) -> None:
    """Create the state folder, with the gateways' certificate and the folders that they watch.

    The gateways need these if they start before the operator.
    """
    try:
        state.prepare(root)
        mount_secrets(root, read_declared(root, NAMESPACE).documents.values(), NAMESPACE)
        for name in host_documents.WATCHED_FOLDERS:
            (root / name).mkdir(parents=True, exist_ok=True)
    except FolderError as error:
        raise AdminError(str(error)) from None
    except OSError as error:
        raise AdminError(f"cannot write {root / layout.STATE}: {error.strerror}") from None


def replace_trust(folder: GridFolder, site: str, trust: NetworkTrust) -> list[str]:
    """Replace `trust` in a site's GridNetwork file, and return the newly revoked sites.

    The file's comments are kept. Raises AdminError if the change would undo a revocation, a grant or a CA's
    removal.
    """
    name = f"{site}/{host_documents.NETWORK}"
    text = folder.read(name, bytes.decode, _BY_HAND)
    network = folder.read(name, yaml.safe_load, _BY_HAND)
    before = folder.read(name, _parse_trust, _BY_HAND)
    if undone := next(_undone(before, trust), None):
        raise AdminError(
            f"{folder.root / GRID_VALUES} is older than {folder.root / name}: it {undone}; get the current "
            f"file, or make that change in {folder.root / name} by hand"
        )
    if before == trust:
        host_check.check_changes(folder, site, {name: text.encode()})
        folder.report(f"kept {folder.root / name}")
        return []
    network["spec"]["trust"] = host_documents.trust_spec(trust)
    try:
        changed = _with_trust(text, network["spec"]["trust"])
        is_intact = yaml.safe_load(changed) == network
    except KeyError, yaml.YAMLError:
        changed = text
        is_intact = False
    if not is_intact:
        raise AdminError(f"cannot change only `trust` in {folder.root / name}; {_BY_HAND}")
    host_check.check_changes(folder, site, {name: changed.encode()})
    folder.write(name, changed.encode())
    newly_revoked = [each for each in trust.revoked_sites if each not in before.revoked_sites]
    host_check.warn_of_unknown_sites(folder, site, newly_revoked, trust.domain)
    return newly_revoked


def _undone(before: NetworkTrust, after: NetworkTrust) -> Iterator[str]:
    """Yield a message for each way in which replacing the trust settings *before* by *after* would regress.

    These are a site that stops being revoked, a missing entry of `trust.grants`, and the return of an older
    CA.
    """
    for revoked in before.revoked_sites:
        if not is_revoked(revoked.lower().removesuffix(f".{before.domain}"), after):
            yield f"does not revoke {revoked} (if that name was misspelt, list it beside the right one)"
    for entry in before.grants:
        if after.grants.count(entry) < before.grants.count(entry):
            yield f"lacks an entry for {entry.site} in trust.grants"
    trusted = authorities(before.ca_bundle)
    for ca in authorities(after.ca_bundle):
        is_older = any(ca.not_valid_before_utc < other.not_valid_before_utc for other in trusted)
        if is_older and ca not in trusted:
            yield "has an older CA that this site no longer trusts"


def _parse_trust(content: bytes) -> NetworkTrust:
    return NetworkTrust.model_validate(yaml.safe_load(content)["spec"]["trust"])


def _with_trust(text: str, trust: object) -> str:
    """Return the YAML *text* with the lines of `spec.trust` replaced, leaving all other lines alone."""
    _, spec = _entry(yaml.compose(text, yaml.SafeLoader), "spec")
    key, last = _entry(spec, "trust")
    # PyYAML puts the end of a block after any comment that follows it. The end of the block's last value is
    # used instead, so that such a comment is kept.
    while isinstance(last, yaml.CollectionNode) and not last.flow_style:
        last = last.value[-1][1] if isinstance(last, yaml.MappingNode) else last.value[-1]
    end = last.end_mark
    lines = text.splitlines(keepends=True)
    after = end.line + 1 if end.column else end.line
    block = textwrap.indent(documents.dump({"trust": trust}).decode(), " " * key.start_mark.column)
    return "".join([*lines[: key.start_mark.line], block, *lines[after:]])


def _entry(mapping: yaml.Node | None, name: str) -> tuple[yaml.Node, yaml.Node]:
    for key, value in mapping.value if mapping else ():
        if key.value == name:
            return key, value
    raise KeyError(name)
