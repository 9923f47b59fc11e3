"""`grid-admin join`: turn an invitation into the files that a site runs with."""

import secrets
from contextlib import suppress
from datetime import datetime

from cryptography import x509

from grid.admin import certificates, documents, grants, host, host_documents, site_secrets
from grid.admin.affinity_keys import AffinityKeys, read_held
from grid.admin.certificates import Issuer, new_key, pem
from grid.admin.documents import SiteOptions
from grid.admin.folder import AdminError, GridFolder
from grid.admin.grid_ca import check_expiry, parse_key, read_trust
from grid.admin.invitation import Invitation, SharedKeys
from grid.admin.membership import AT_THE_SITE, accept_invitation, has_joined
from grid.admin.shared_keys import current_keys
from grid.crd.network import NetworkTrust
from grid.seal.grant import Grant


def join(folder: GridFolder, site: str, options: SiteOptions, now: datetime) -> None:
    """Write a site's Secrets from its invitation, and its chart values.

    A site without Kubernetes gets its resources, configurations and systemd units instead of chart values.
    """
    refuse_other_platform(folder, site, options)
    trust = read_trust(folder)
    invitation, issuer = accept_invitation(folder, site, trust)
    keys = current_keys(folder, invitation, issuer[1])
    affinity = AffinityKeys.of(*invitation.affinity_keys(issuer[1]))
    check_expiry(folder, issuer[0], now)
    grant = invitation.grant()
    if grant.region and options.region not in {"", grant.region} and not has_joined(folder, site):
        raise AdminError(
            f"{site} was invited into the region {grant.region}; omit --region, or get a new invitation"
        )
    identity, unused = "site-tls", "site-ca"
    if _uses_cert_manager(folder, site, options):
        identity, unused = unused, identity

    site_secrets.create_secret(folder, site, "grid-swim-key", {"key": keys.gossip})
    if folder.has(site_secrets.secret_file(site, unused)):
        folder.warn(
            f"delete {folder.root / site_secrets.secret_file(site, unused)}, which {identity}.yaml replaces"
        )
    site_secrets.create_secret(folder, site, identity, identity_secrets(site, trust, issuer, now)[identity])
    site_secrets.warn_of_old_certificate(folder, site, identity, issuer[0], now)
    if options.host is None:
        _write_cluster_files(folder, invitation, options, affinity, now)
    else:
        if options.host.has_edge:
            edge_files = _edge_files(folder, site, options, read_held(folder, site) or affinity, now)
            for name, content in edge_files["edge-keys"].items():
                folder.create(f"{site}/secrets/{name}", content)
        host.write_files(folder, invitation, trust, options, options.host)
    _warn_of_old_keys(folder, site, keys)
    warn_of_other_place(folder, site, grant)


def _warn_of_old_keys(folder: GridFolder, site: str, keys: SharedKeys) -> None:
    """Warn if the site does not yet use the shared keys of its invitation."""
    with suppress(AdminError):  # the file may be encrypted
        if site_secrets.read_secret(folder, site, "grid-swim-key") != {"key": keys.gossip}:
            folder.warn(f"{site} still has an older gossip key; see `grid-admin rotate-gossip --help`")
    with suppress(AdminError):
        held = read_held(folder, site)
        if held is not None and held.in_use != keys.affinity_text:
            step = "switch" if keys.affinity_text in held.accepted else "add"
            name = "affinity-key" if host.is_host(folder, site) else "edge-keys.yaml"
            folder.warn(
                f"{folder.root / site}/secrets/{name} has another affinity key than the grid's newest; "
                f"run `grid-admin rotate-gossip {site} --step {step}` when the other sites do"
            )


def refuse_other_platform(folder: GridFolder, site: str, options: SiteOptions) -> None:
    if options.host is None and host.is_host(folder, site):
        raise AdminError(f"{site} runs without Kubernetes; pass --host with its address")
    if options.host is not None and folder.has(f"{site}/values.yaml"):
        raise AdminError(f"{site} has chart values, so it runs on Kubernetes; omit --host, or use a new name")


def warn_of_other_place(folder: GridFolder, site: str, grant: Grant) -> None:
    """Warn if a site's own configuration lacks the region, zone or a label that the CA granted it.

    The configuration is its Helm values file or, without Kubernetes, its GridSite. An unreadable file is
    skipped.
    """
    if host.is_host(folder, site):
        name, parse, fields = f"{site}/{host_documents.SITE}", host_documents.stated_place, "the GridSite"
    else:
        name, parse, fields = f"{site}/values.yaml", documents.stated_place, "gridSite and siteLabels"
    with suppress(AdminError):  # the site may keep its values elsewhere
        if grants.takes_back(grant, folder.read(name, parse, "")):
            folder.warn(
                f"{site} is granted {grants.describe(grant)}; set {fields} in {folder.root / name} to match"
            )


def identity_secrets(
    site: str, trust: NetworkTrust, issuer: Issuer, now: datetime
) -> dict[str, dict[str, bytes]]:
    """Return the data of a site's two identity Secrets, by Secret name.

    `site-ca` holds the site's CA, for cert-manager. `site-tls` holds a newly issued certificate with a new
    key.
    """
    key = new_key()
    chain = pem(certificates.leaf(key, f"{site}.{trust.domain}", issuer, now)) + pem(issuer[0])
    return {
        "site-ca": {"tls.crt": pem(issuer[0]), "tls.key": pem(issuer[1])},
        "site-tls": {"tls.crt": chain, "tls.key": pem(key), "ca.crt": trust.ca_bundle.encode()},
    }


def _uses_cert_manager(folder: GridFolder, site: str, options: SiteOptions) -> bool:
    name = f"{site}/values.yaml"
    if not folder.has(name):
        return options.cert_manager
    is_enabled = folder.read(name, documents.uses_cert_manager, "correct it or delete it")
    if options.cert_manager and not is_enabled:
        raise AdminError(f"set certManager.enabled: true in {folder.root / name}, and run this again")
    return is_enabled


def _write_cluster_files(
    folder: GridFolder, invitation: Invitation, options: SiteOptions, keys: AffinityKeys, now: datetime
) -> None:
    site = invitation.site
    name = f"{site}/values.yaml"
    # kubectl applies a folder's files in the order of their names, and the namespace must exist before its
    # Secrets.
    folder.create(f"{site}/secrets/0-namespace.yaml", documents.namespace())
    for secret, data in _edge_files(folder, site, options, keys, now).items():
        if folder.has(name) and not folder.has(site_secrets.secret_file(site, secret)):
            folder.warn(f"{secret}.yaml is written anew; applying it undoes any change to that Secret")
        site_secrets.create_secret(folder, site, secret, data)
    folder.create_editable(name, documents.site_values(site, invitation.seeds, options, invitation.grant()))


def _edge_files(
    folder: GridFolder, site: str, options: SiteOptions, keys: AffinityKeys, now: datetime
) -> dict[str, dict[str, bytes]]:
    """Create an edge's first API key and public certificate if missing, and return its Secrets' data.

    The result maps the Secret names `edge-keys` and `public-tls` to their data.
    """
    private = f"{site}/secrets"
    folder.create(f"{private}/api-key.header", f"Authorization: Bearer {secrets.token_hex(24)}\n".encode())
    api_key = folder.read(f"{private}/api-key.header", lambda data: data.split()[2], "delete it")
    if not folder.has(f"{site}/public.crt"):
        folder.create(f"{private}/public.key", pem(new_key()))
    key = folder.read(f"{private}/public.key", parse_key, AT_THE_SITE)
    folder.create(f"{site}/public.crt", pem(certificates.leaf(key, options.hostname, None, now)))
    public = folder.read(f"{site}/public.crt", bytes, "delete it")
    with suppress(ValueError):  # the edge reports a file that is no certificate
        if not certificates.is_for(x509.load_pem_x509_certificate(public), options.hostname):
            folder.report(
                f"{folder.root / site}/public.crt differs from these options: it is not for "
                f"{options.hostname}; replace it, or delete it and run this again"
            )
    affinity = keys.files() if len(keys.accepted) > 1 else {"affinity-key": keys.in_use}
    return {
        "edge-keys": {
            "api-keys.json": documents.api_keys(api_key),
            "api-keys.json.names": documents.api_key_names(api_key, site),
            **affinity,
        },
        "public-tls": {"tls.crt": public, "tls.key": pem(key)},
    }
