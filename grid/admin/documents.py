"""Render the values of the chart `helm/site`, and the Secrets that it mounts."""

import base64
import hashlib
import json
import textwrap
from collections.abc import Mapping
from typing import Final

import yaml

from grid.seal.grant import Grant
from praxis_frozen import Frozen

NAMESPACE: Final = "grid-system"
DOMAIN: Final = "grid.internal"


class HostOptions(Frozen):
    """The options for a site that runs on a machine without Kubernetes.

    Other sites reach the machine at `address`, and its processes bind the IP address `listen`.
    """

    address: str
    listen: str
    role: str

    @property
    def has_edge(self) -> bool:
        return self.role != "provider"

    @property
    def has_provider(self) -> bool:
        return self.role != "edge"


class SiteOptions(Frozen):
    """The settings for a new site, from the flags of `grid-admin init` or `join`.

    Attributes:
        providers: The model name and server URL of each InferenceProvider, by the provider's name.
        host: The settings of a site without Kubernetes, or None for a site on Kubernetes.
    """

    region: str
    providers: Mapping[str, tuple[str, str]]
    hostname: str
    cert_manager: bool
    host: HostOptions | None = None


def grid_values(ca: bytes, image: str) -> bytes:
    return f"""\
# Values of the chart helm/site that every site shares.
global:
  praxisImage: {json.dumps(image)}
trust:
  domain: {DOMAIN}
  revokedSites: []
  caBundle: |
{textwrap.indent(ca.decode(), "    ")}""".encode()


def site_values(site: str, seeds: tuple[str, ...], options: SiteOptions, grant: Grant) -> bytes:
    place = {"region": grant.region or options.region, "zone": grant.zone}
    providers = {name: provider_spec(model, url) for name, (model, url) in options.providers.items()}
    values: dict[str, object] = {
        **{chart: {"site": site} for chart in ("operator", "edge", "consumer")},
        "gridSite": {name: value for name, value in place.items() if value},
        **({"siteLabels": dict(grant.labels)} if grant.labels else {}),
        "gridNetwork": {"seeds": list(seeds)},
        "inferenceProviders": providers,
        "certManager": {"enabled": options.cert_manager},
    }
    if place["region"]:
        for chart in ("edge", "consumer"):
            values[chart] = {"site": site, "region": place["region"]}
    return b"# Values of the chart helm/site for this site.\n" + dump(values)


def provider_spec(model: str, url: str) -> dict[str, object]:
    return {
        "providerKind": "self_hosted",
        "backendKind": "local",
        "endpoint": url,
        "models": [{"name": model}],
        "healthCheck": {"path": "/health", "interval": "2s"},
        "metricsConfig": {},
    }


def namespace() -> bytes:
    metadata = {"name": NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}
    return dump({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})


def secret(name: str, data: Mapping[str, bytes]) -> bytes:
    return dump(
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": name, "namespace": NAMESPACE},
            "type": "kubernetes.io/tls" if "tls.key" in data else "Opaque",
            "data": {key: base64.b64encode(value).decode() for key, value in data.items()},
        }
    )


def secret_data(document: bytes) -> dict[str, bytes]:
    """Parse a Secret's YAML manifest, and return its `data` decoded from base64.

    Raises ValueError, TypeError or KeyError if the document is not a Secret, is encrypted with SOPS or has
    `stringData`.
    """
    parsed = dict(yaml.safe_load(document))
    if parsed["kind"] != "Secret" or parsed.keys() & {"sops", "stringData"}:
        raise ValueError
    data = dict(parsed["data"])
    return {key: base64.b64decode(value, validate=True) for key, value in data.items()}


def with_data(document: bytes, data: Mapping[str, bytes]) -> bytes:
    """Replace the data of a Secret that `secret_data` accepts, keeping its labels and other fields."""
    encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
    return dump({**yaml.safe_load(document), "data": encoded})


def uses_cert_manager(values: bytes) -> bool:
    return bool(dict(dict(yaml.safe_load(values)).get("certManager") or {}).get("enabled"))


def stated_place(values: bytes) -> Grant:
    """Parse a site's Helm values file, and return the region, zone and labels that it sets for the site.

    They are `gridSite.region`, `gridSite.zone` and `siteLabels`. Missing ones are empty.
    """
    document = dict(yaml.safe_load(values))
    site = dict(document.get("gridSite") or {})
    labels = dict(document.get("siteLabels") or {})
    return Grant(site.get("region") or "", site.get("zone") or "", tuple(sorted(labels.items())))


def api_keys(key: bytes) -> bytes:
    return json.dumps({"keys": [{"tenant": "admin", "sha256": hashlib.sha256(key).hexdigest()}]}).encode()


def api_key_names(key: bytes, site: str) -> bytes:
    """Return the content of `api-keys.json.names`: the hash of a site's first API key, and a name for it.

    The key is named after the site. Its tenant is `admin` at every site, because budgets refer to that
    tenant.
    """
    return f"{hashlib.sha256(key).hexdigest()} {site}\n".encode()


def dump(document: object) -> bytes:
    return yaml.dump(document, Dumper=_Dumper, sort_keys=False).encode()


class _Dumper(yaml.SafeDumper):
    """A YAML dumper that quotes `y`, `n` and strings that start with a digit, and writes multi-line blocks.

    Without quotes, Helm would read a site named `y` or `1e3` as a boolean or a number.
    """

    def represent_str(self, data: str) -> yaml.ScalarNode:
        if "\n" in data:
            return self.represent_scalar("tag:yaml.org,2002:str", data, "|")
        is_ambiguous = data.lower() in {"y", "n"} or data[:1].isdigit()
        return self.represent_scalar("tag:yaml.org,2002:str", data, '"' if is_ambiguous else None)


_Dumper.add_representer(str, _Dumper.represent_str)
