"""Certificate authorities, certificates and generated secrets."""

from collections.abc import Mapping
from dataclasses import field

from forge.plan.resources.fields import HASHED_IF_SET
from praxis_frozen import Frozen


class AuthorityResource(Frozen):
    """A certificate authority.

    Attributes:
        directory: The absolute path of the directory into which ca.crt is written.
        lifetime_s: How long the authority's certificate is valid, in seconds.
        parent: The name of the authority that signs this one, or None for a root.
        path_length: The number of levels of authorities below this one.
    """

    name: str
    common_name: str
    organization: str | None
    lifetime_s: float
    directory: str
    parent: str | None = field(default=None, metadata=HASHED_IF_SET)
    path_length: int = field(default=0, metadata=HASHED_IF_SET)


class LeafResource(Frozen):
    """The desired settings of a TLS certificate that one of the lab's CAs signs.

    Forge writes tls.crt, tls.key (0600) and ca.crt into `directory`, an absolute path.

    Attributes:
        reads: The template variables that the certificate's names refer to, each as a path of keys.
    """

    name: str
    authority: str
    common_name: str
    organization: str | None
    dns: tuple[str, ...]
    ip: tuple[str, ...]
    uri: tuple[str, ...]
    usages: tuple[str, ...]
    lifetime_s: float
    directory: str
    reads: tuple[tuple[str, ...], ...] = field(default=(), metadata=HASHED_IF_SET)


class LeafSecretResource(Frozen):
    """A Kubernetes Secret into which Forge writes one of the lab's certificates and its key.

    `leaf` is the certificate's name. If `authority_format` is set, it is the name of a certificate authority
    instead.
    """

    leaf: str
    cluster: str
    secret: str
    namespace: str
    authority_format: str | None = field(default=None, metadata=HASHED_IF_SET)
    metadata: Mapping[str, Mapping[str, str]] | None = field(default=None, metadata=HASHED_IF_SET)


class SecretResource(Frozen):
    """A generated secret of `bytes` random bytes, encoded as `raw`, `hex` or `base64`."""

    name: str
    bytes: int
    encoding: str
    path: str
