"""The top-level `store` options: a Redis or Valkey server that gateways share."""

import re
from typing import Annotated, Literal
from urllib.parse import urlsplit

from pydantic import Field, field_validator, model_validator

from edge.config.expand import Address, FilePath
from edge.config.strict import StrictModel, rule

_FORMS = "must be redis://HOST:PORT/DB, rediss://HOST:PORT/DB or unix:///PATH?db=DB"
SharedSetting = Literal["usd_per_day", "usd_per_month", "quotas", "regions", "external_egress", "models"]


class StoreOptions(StrictModel):
    """A Redis or Valkey server through which gateways share spend, quotas, sessions, API keys and limits.

    url: `redis://HOST:PORT/DB`, `rediss://HOST:PORT/DB` or `unix:///PATH?db=DB`. It may name an ACL user, but
        never a password.
    password_file: the file with the password.
    ca_file: the CA for `rediss://`; the system's CAs if unset.
    cert_file, key_file: the client certificate and its private key, for `rediss://`.
    timeout_ms: milliseconds that a request waits for one answer about a quota or a session.
    down_after_ms: milliseconds of silence after which the store is down, and no request waits for it.
    sync_interval_ms: milliseconds between background writes.
    key_prefix: starts every key; gateways share state only if theirs are equal.
    keys_secret_file: turns on the sharing of API keys and limits. The file has a secret of at least 32 bytes,
        the same at every gateway, which signs them. The key file's directory must be writable.
    keys_import_file: a read-only key file, such as a mounted Secret, whose keys join the shared ones unless
        they were revoked. They are added only while the store is up. A key that is removed
        there is refused at this gateway, but not revoked.
    own_defaults: the settings whose defaults in this file apply only here, and are not inherited by the
        gateways that share its keys.
    """

    url: Address
    password_file: FilePath | None = None
    ca_file: FilePath | None = None
    cert_file: FilePath | None = None
    key_file: FilePath | None = None
    timeout_ms: Annotated[int, Field(ge=1, le=60_000)] = 50
    down_after_ms: Annotated[int, Field(ge=10, le=600_000)] = 1_000
    sync_interval_ms: Annotated[int, Field(ge=1, le=10_000)] = 100
    key_prefix: Annotated[str, Field(pattern=r"^[A-Za-z0-9._:-]{1,64}$")] = "praxis"
    keys_secret_file: FilePath | None = None
    keys_import_file: FilePath | None = None
    own_defaults: list[SharedSetting] = Field(default_factory=list)

    @model_validator(mode="before")
    @classmethod
    def _refuse_inline_password(cls, given: object) -> object:
        """Reject any setting of the store, other than `password_file`, whose name contains "pass".

        Otherwise an inline password would be taken for a misspelt `password_file`, and an error message would
        quote it as a missing file.
        """
        if isinstance(given, dict) and any(
            "pass" in str(key).lower() for key in given.keys() - {"password_file"}
        ):
            raise ValueError("must not contain a password: put it in a file and set password_file")
        return given

    @field_validator("url")
    @classmethod
    def _check_url(cls, url: str) -> str:
        """Validate the store's URL. No error quotes the URL, which may hold a password by mistake."""
        try:
            parts = urlsplit(url)
            port = parts.port
        except ValueError:
            raise ValueError(_FORMS) from None
        if parts.password is not None or "password" in parts.query:
            raise ValueError("must not contain a password: put it in a file and set password_file")
        is_valid: object
        if parts.scheme == "unix":
            is_valid = parts.path and not parts.hostname and re.fullmatch(r"(db=[0-9]{1,5})?", parts.query)
        else:
            has_server = parts.scheme in ("redis", "rediss") and parts.hostname and port != 0
            is_valid = has_server and re.fullmatch(r"(/[0-9]{0,5})?", parts.path) and not parts.query
        if not is_valid or parts.fragment or not url.startswith(f"{parts.scheme}://"):
            raise ValueError(_FORMS)
        return url

    def _check_tls(self) -> None:
        if (self.ca_file or self.cert_file) and not self.url.startswith("rediss://"):
            raise ValueError("ca_file and cert_file need a rediss:// URL")
        if bool(self.cert_file) != bool(self.key_file):
            raise ValueError("cert_file and key_file must be set together")

    _tls = rule(_check_tls)

    @rule
    def _check_import(self) -> None:
        if self.keys_import_file and not self.keys_secret_file:
            raise ValueError("keys_import_file needs keys_secret_file")
