"""Options of the `api_key_auth` filter."""

import math
import re
from datetime import UTC, datetime
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field, field_validator, model_validator

from edge.config.expand import FilePath
from edge.config.headers import HeaderName
from edge.config.problems import nearest
from edge.config.strict import StrictModel
from edge.config.values import ModelName, TenantName

MAX_FILE_BYTES = 8 * 1024 * 1024
"""The largest key file in bytes: enough for 10,000 keys with the longest tenant names."""

_SHA256 = re.compile(r"[0-9a-f]{64}")


def parse_time(text: str) -> datetime:
    """Read an ISO 8601 date or time, which is in UTC unless it has an offset. Raises ValueError."""
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise ValueError(
            "must be a date such as 2027-01-31, or a time such as 2027-01-31T12:00:00Z"
        ) from None
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)


class ApiKey(StrictModel):
    """The hex SHA-256 of an API key, and its tenant. A tenant may have several keys.

    sha256: the key's SHA-256, in lower-case hex.
    tenant: the tenant that the key identifies.
    expires: the date or time at which the key stops working, such as `2027-01-31`; in UTC unless it says.
    models: the only models that the key may use; any if unset.
    """

    sha256: str
    tenant: TenantName
    expires: str | None = None
    models: Annotated[list[ModelName], Field(min_length=1, max_length=1024)] | None = None

    @property
    def id(self) -> str:
        """The start of the hash, which names the key in listings and in usage."""
        return self.sha256[:8]

    @property
    def expires_at(self) -> float:
        """The key's expiry time in Unix seconds; infinite if the key does not expire."""
        return math.inf if self.expires is None else parse_time(self.expires).timestamp()

    @field_validator("expires")
    @classmethod
    def _is_time(cls, given: str | None) -> str | None:
        if given is not None:
            parse_time(given)
        return given

    @field_validator("models")
    @classmethod
    def _has_no_wildcard(cls, given: list[str] | None) -> list[str] | None:
        if any("*" in name for name in given or ()):
            raise ValueError("'*' is not a wildcard here: list each model")
        return given

    @model_validator(mode="before")
    @classmethod
    def _has_no_key_as_name(cls, given: object) -> object:
        """Reject an entry with unknown field names, such as `{KEY: tenant}`, without quoting them.

        Pydantic's own error for an unknown field would quote the name, which may be an API key. A name that
        is only a misspelling of a real field is left to that error.
        """
        if isinstance(given, dict) and not all(nearest(str(name), tuple(cls.model_fields)) for name in given):
            raise ValueError("may have only sha256 and tenant, and optionally expires and models")
        return given

    @field_validator("sha256")
    @classmethod
    def _is_hash(cls, given: str) -> str:
        """Validate the digest without quoting it, since it may be the key itself."""
        if not _SHA256.fullmatch(given):
            raise ValueError("must be the key's SHA-256, 64 digits of 0-9a-f: printf %s KEY | sha256sum")
        return given


class KeyFile(BaseModel):
    """The JSON key file: `{"keys": [{"sha256": "…", "tenant": "…"}]}`."""

    model_config = ConfigDict(extra="forbid", defer_build=True)
    keys: list[ApiKey]


class FailureLimit(StrictModel):
    """A token bucket of wrong keys per client address.

    rate: wrong keys per second that an address may send before it gets 429.
    burst: wrong keys that an address may send at once.
    block_address: over the limit, reject valid keys too, so that a guess reveals nothing. Off by default,
        because one client could then lock out all others behind the same NAT or load balancer.
    """

    rate: Annotated[float, Field(gt=0, le=1e6)] = 10.0
    burst: Annotated[int, Field(ge=1, le=1_000_000)] = 100
    block_address: bool = False


class Options(StrictModel):
    """Options of the `api_key_auth` filter.

    Needs `file` or `keys`. Error statuses: 400, 401, 429.

    file: a JSON file, `{"keys": [{"sha256": "HASH", "tenant": "NAME"}]}`, of up to 8 MiB: at least 10,000
        keys. `praxis-edge key create` adds one.
    keys: keys accepted in addition to those in `file`. A tenant may have several.
    header: `Authorization` carries `Bearer <key>`, with `x-api-key` as a fallback. Others carry the bare key.
    demo_tenant: the tenant of loopback clients without a key. Never use it in production.
    """

    file: FilePath | None = None
    keys: list[ApiKey] = Field(default_factory=list)
    header: HeaderName = "Authorization"
    failure_limit: FailureLimit = FailureLimit()
    demo_tenant: TenantName | None = None

    @model_validator(mode="after")
    def _check_not_empty(self) -> Options:
        if not self.file and "keys" not in self.model_fields_set:
            raise ValueError("needs file or keys")
        return self
