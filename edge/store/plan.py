"""Read and check the files that the `store` options name."""

import importlib
import ssl
from collections.abc import Callable

from edge.config.store import StoreOptions
from edge.store.settings import StorePlan, StoreSettings

_MIN_SECRET_BYTES = 32


class StoreConfigError(Exception):
    """A file that the `store` settings name, such as `password_file`, is unusable. `option` says which."""

    def __init__(self, why: str, option: str) -> None:
        super().__init__(why)
        self.why, self.option = why, option


def plan_store(options: StoreOptions, read: Callable[[str, str], bytes]) -> StorePlan:
    """Read and check the Redis store's secret and TLS files, and return a new StorePlan.

    The filters that use the store register in that plan later. *read* takes a path and the name of its
    option. Blocks, and raises StoreConfigError.
    """
    importlib.import_module("edge.store.connection")  # slow, so keep it off the event loop
    password = None
    if options.password_file is not None:
        password = read(options.password_file, "password_file").rstrip(b"\r\n")
        if not password:
            raise StoreConfigError(f"{options.password_file} is empty", "password_file")
    secret = None
    if options.keys_secret_file is not None:
        secret = read(options.keys_secret_file, "keys_secret_file").rstrip(b"\r\n")
        if len(secret) < _MIN_SECRET_BYTES or secret == password:
            why = f"must have at least {_MIN_SECRET_BYTES} bytes, and differ from the store's password"
            advice = "write it with `openssl rand -hex 32`"
            raise StoreConfigError(f"{options.keys_secret_file} {why}: {advice}", "keys_secret_file")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        if options.ca_file is not None:
            context.load_verify_locations(options.ca_file)
    except OSError:
        raise StoreConfigError(f"{options.ca_file} is not a readable PEM certificate", "ca_file") from None
    try:
        if options.cert_file is not None:
            context.load_cert_chain(options.cert_file, options.key_file, password="")
    except OSError:
        why = f"{options.cert_file} and {options.key_file} are not a PEM certificate and its unencrypted key"
        raise StoreConfigError(why, "cert_file") from None
    return StorePlan(StoreSettings(options, password, secret))
