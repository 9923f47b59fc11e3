"""The file paths in the folder of a site without Kubernetes, and the errors for an unusable folder.

operator.env                         the operator's settings
resources/*.yaml, secrets/*.yaml     what an administrator declares
state/                               what the operator writes; it holds keys, and git ignores it
  objects/PLURAL/NAME.json           each object with its status
  configmaps/NAMESPACE/NAME/KEY      overlays and topologies, for the gateways
  tls/                               the Secret site-tls, with the networks' CAs
  credentials/NAME/KEY               the Secrets that providers and probes name
usage/                               what the gateways spent; a restore of state/ must not roll it back
"""

from typing import Final

SETTINGS: Final = "operator.env"
RESOURCES: Final = "resources"
SECRETS: Final = "secrets"
STATE: Final = "state"
LOCK: Final = f"{STATE}/lock"
OBJECTS: Final = f"{STATE}/objects"
CONFIGMAPS: Final = f"{STATE}/configmaps"
TLS: Final = f"{STATE}/tls"
CREDENTIALS: Final = f"{STATE}/credentials"
USAGE: Final = "usage"
USAGE_FILE: Final = f"{USAGE}/edge.usage.db"
PROVIDER_USAGE_FILE: Final = f"{USAGE}/provider.usage.db"
USAGE_FILE_OF_0_5: Final = f"{STATE}/edge.usage.db"

# What Kubernetes allows. These also keep a name or a key from leaving its folder.
NAME_PATTERN: Final = r"^[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$"
KEY_PATTERN: Final = r"^\.?[-_a-zA-Z0-9][-._a-zA-Z0-9]{0,250}$"


class FolderError(Exception):
    """A site's folder, or a file in it, cannot be used.

    `problems` has one message for each error. A message gives the path, and does not quote a value from the
    file, which could be a secret.
    """

    def __init__(self, *problems: str) -> None:
        super().__init__("\n".join(problems))
        self.problems = problems


class StateError(FolderError):
    """The state that the operator wrote in the folder cannot be read."""
