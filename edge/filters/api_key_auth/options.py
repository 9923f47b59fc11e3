"""Options of `api_key_auth`, as in `edge.filters.api_key_auth.filter`."""

from __future__ import annotations

import re
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field, field_validator, model_validator

from edge.config.expand import FilePath
from edge.config.headers import HeaderName
from edge.config.strict import Strict

_SHA256 = re.compile(r"[0-9a-f]{64}")


class Key(Strict):
    """sha256: hex of the key's hash. tenant: who it belongs to; a tenant may have several keys."""

    sha256: str
    tenant: Annotated[str, Field(pattern=r"^[A-Za-z0-9._-]{1,128}$")]

    @field_validator("sha256")
    @classmethod
    def _is_hash(cls, given: str) -> str:
        """Never quotes what was given: it may be the key itself."""
        if not _SHA256.fullmatch(given):
            raise ValueError("must be the key's SHA-256, 64 digits of 0-9a-f: printf %s KEY | sha256sum")
        return given


class KeyFile(BaseModel):
    """The keys' file, JSON: `{"keys": [{"sha256": "…", "tenant": "…"}]}`."""

    model_config = ConfigDict(extra="forbid")
    keys: list[Key]


class Options(Strict):
    """header: where the key stands; `Authorization` wants `Bearer <key>`, any other header the key alone.
    demo_tenant: who a client on this machine's loopback is without a key. For demonstrations, never in
    production."""

    file: FilePath | None = None
    keys: list[Key] = Field(default_factory=list)
    header: HeaderName = "Authorization"
    demo_tenant: Annotated[str, Field(pattern=r"^[A-Za-z0-9._-]{1,128}$")] | None = None

    @model_validator(mode="after")
    def _something(self) -> Options:
        if not self.file and "keys" not in self.model_fields_set:
            raise ValueError("needs file or keys")
        return self
