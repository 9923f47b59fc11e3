"""Keep customers and providers from seeing each other's accounts and addresses.

This applies to chains that route to providers or inject their credentials. A plain reverse proxy passes
cookies and other headers through.
"""

import re
from typing import ClassVar, Final

from edge.chain import Exchange, Reply, Traits
from edge.config.networks import parse

CLIENT_HEADERS: Final = frozenset(
    (
        b"api-key",
        b"cookie",
        b"openai-organization",
        b"openai-project",
        b"x-api-key",
        b"x-goog-api-key",
        b"x-goog-user-project",
        b"x-amz-security-token",
        # Tokens that a sign-in proxy in front of the gateway adds.
        b"cf-access-client-secret",
        b"cf-access-jwt-assertion",
        b"x-amzn-oidc-accesstoken",
        b"x-amzn-oidc-data",
        b"x-auth-request-access-token",
        b"x-forwarded-access-token",
        b"x-goog-iap-jwt-assertion",
        # Headers by which an API gateway's clients choose the account or the model.
        b"azureml-model-deployment",
        b"ocp-apim-subscription-key",
        b"x-litellm-api-key",
        b"x-portkey-config",
        b"x-portkey-provider",
        b"x-portkey-virtual-key",
    )
)
"""Request headers that carry a client's credential or would select one of the provider's accounts."""

_ACCOUNT_HEADER: Final = re.compile(
    rb"cookie|organi[sz]ation|project|account|subscription|api-?key|authoriz|authentic|-token$|ratelimit"
    rb"|^(?:alt-svc|via|x-ms-region|x-ms-deployment-name)$"
)
_NEVER_PRIVATE: Final = frozenset((b"cache-control", b"content-type", b"date", b"retry-after", b"vary"))
_PRIVATE_NAME: Final = re.compile(rb"\blocalhost\b|\.(?:internal|local|svc)\b", re.IGNORECASE)
_IPV4: Final = re.compile(rb"(?<![0-9.])(?:[0-9]{1,3}\.){3}[0-9]{1,3}")
_IPV6: Final = re.compile(rb"(?<![\w:])(?:[0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{1,4}\b")
_CACHE_SIZE: Final = 256
_MAX_CACHED_NAME: Final = 64  # bytes
_DOT: Final = ord(".")
_COLON: Final = ord(":")


class ProviderResponseSanitizer:
    """Drop upstream headers that reveal a provider's session, account or private address.

    This filter is last in the chain, so it sees a response first and never removes a header that another
    adds.
    """

    traits: ClassVar[Traits] = Traits()

    def __init__(self) -> None:
        self._safe_names: set[bytes] = set()

    def on_reply(self, _: Exchange, reply: Reply) -> None:
        if reply.local:
            return
        for name, value in reply.fields:  # `remove` replaces the list, so iteration is unaffected
            if name not in _NEVER_PRIVATE and (self._names_account(name) or _has_private_address(value)):
                reply.remove(name)

    def _names_account(self, name: bytes) -> bool:
        if name in self._safe_names:
            return False
        if _ACCOUNT_HEADER.search(name):
            return True
        if len(self._safe_names) < _CACHE_SIZE and len(name) <= _MAX_CACHED_NAME:
            self._safe_names.add(name)
        return False


def _has_private_address(value: bytes) -> bool:
    if _DOT not in value and _COLON not in value:
        return False
    found = _IPV4.findall(value) if value.count(_DOT) >= 3 else []
    if _COLON in value:
        found += _IPV6.findall(value)
    for text in found:
        address = parse(text.decode())
        if address is not None and not address.is_global:
            return True
    # The pattern can match only if one of these substrings is present, and searching for them is much
    # cheaper.
    lower = value.lower()
    has_name = b"local" in lower or b".internal" in lower or b".svc" in lower
    return has_name and _PRIVATE_NAME.search(value) is not None
