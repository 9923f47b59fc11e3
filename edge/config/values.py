"""Types and checks for the names, durations and `host:port` addresses in the configuration."""

import ipaddress
import re
from typing import Annotated

from pydantic import AfterValidator, Field

Name = Annotated[str, Field(min_length=1, max_length=256, pattern=r"^[A-Za-z0-9._-]+$")]
Millis = Annotated[int, Field(ge=1, le=3_600_000)]
TenantName = Annotated[str, Field(pattern=r"^[A-Za-z0-9._@+'-]{1,128}$")]
# A JWT's claim can name more tenants than a key can.
AnyTenant = Annotated[str, Field(pattern=r"^[^\s*]{1,192}$")]


def _check_model_name(name: str) -> str:
    if not re.fullmatch(r"[!-~]{1,256}", name):
        raise ValueError("must be 1 to 256 printable ASCII characters without spaces")
    return name


def _check_variable_name(name: str) -> str:
    """Return *name* if it is an environment variable's name in capitals, or raise ValueError.

    Capitals are required in case the user pastes an API key here. A later error about an unset variable would
    otherwise print that key.
    """
    if not re.fullmatch(r"[A-Z_][A-Z0-9_]{0,127}", name):
        raise ValueError("must be the name of an environment variable in capitals, such as OPENAI_API_KEY")
    return name


ModelName = Annotated[str, AfterValidator(_check_model_name)]
VariableName = Annotated[str, AfterValidator(_check_variable_name)]


def split_address(address: str) -> tuple[str, int]:
    """Split `host:port` or `[v6]:port`. Raises ValueError."""
    if "://" in address:
        raise ValueError(f"{address!r} is a URL; use host:port")
    host, colon, port = address.rpartition(":")
    if colon and not host:
        raise ValueError(f"{address!r} has no host: use 127.0.0.1 for loopback or 0.0.0.0 for all")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        raise ValueError(f"{address!r}: an IPv6 address needs brackets, as in [::1]:8080")
    if not colon or not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise ValueError(f"{address!r} is not host:port")
    return host, int(port)


def require_ip(address: str) -> str:
    """Return *address*, or raise ValueError if its host is not an IP address."""
    host, _ = split_address(address)
    try:
        ipaddress.ip_address(host)
    except ValueError:
        raise ValueError(f"{host!r} is not an IP address; a listener cannot bind a host name") from None
    return address
