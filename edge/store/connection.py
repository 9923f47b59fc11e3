"""One pipelined redis-py connection. Imported only by gateways that have a store."""

import asyncio
import re
import ssl
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from redis import exceptions
from redis.asyncio import Connection, ConnectionPool, SSLConnection

from edge.store.settings import Arguments, StoreSettings
from grid.dial import dial

_CAUSES = {
    "certificate verify failed": "its certificate is not trusted or not for this name; check store.ca_file",
    "alert.*certificate|certificate required|unknown ca": "it refuses the certificate in store.cert_file",
    "wrong version number": "it does not speak TLS; use redis:// in store.url",
    r"NoPermission|NOPERM|\bACL\b|can't (run this command|access)": "its ACL denies a command or a key",
    r"OutOfMemory|\bOOM\b": "it is out of memory; raise its maxmemory",
    "ReadOnly|read.only replica|MasterDown": "it is a replica; store.url must lead to the primary",
    "NOREPLICAS": "it has fewer replicas than its min-replicas-to-write",
    "MISCONF": "it cannot save to its disk",
}
"""Explanations of store errors for the log, by a pattern for the error's class name and text.

The text is needed because errors inside a script have no class of their own.
"""
_HUNG_UP = re.compile("reset by peer|broken pipe|connection (lost|closed)", re.IGNORECASE)
"""Matches the errors of a connection that the store closed, perhaps over a refused certificate.

TLS 1.3 refuses a client's certificate after the handshake, and the reset can overtake that alert.
"""


class StoreFailure(Exception):
    """A store command failed. The texts never quote the server's error, which can echo the password.

    Args:
        reason: One word, for metrics and the status. It is the exception's message.
        cause: What to correct, for the log; empty if it is unknown.
    """

    def __init__(self, reason: str, cause: str = "") -> None:
        super().__init__(reason)
        self.cause = cause

    def describe(self) -> str:
        return f"{self}: {self.cause}" if self.cause else str(self)


class _Dialing(Connection):
    """A redis-py connection that opens its socket with `dial`, to try all of a name's addresses.

    By itself, redis-py would wait for the first address until the store counts as down.
    """

    async def _connect(self) -> None:
        self._dialed = await dial(self.host, self.port)
        await super()._connect()  # type: ignore[no-untyped-call]

    def _connection_arguments(self) -> Mapping[str, Any]:
        tls = super()._connection_arguments().get("ssl")
        return {**self._dialed, "ssl": tls, "server_hostname": self.host if tls else None}


class _DialingTls(_Dialing, SSLConnection):
    pass


class StoreConnection:
    """A connection to the store. It connects on first use and after each failure, with the current TLS files.

    Attributes:
        refusal: Why the server rejected a command of the last batch, if that is known.
    """

    def __init__(self, settings: StoreSettings) -> None:
        options = settings.options
        tls = {
            "ssl_ca_certs": options.ca_file,
            "ssl_certfile": options.cert_file,
            "ssl_keyfile": options.key_file,
            "ssl_check_hostname": True,
            "ssl_exclude_verify_flags": [ssl.VERIFY_X509_STRICT],  # `openssl req -x509` sets no key usage
        }
        self._pool = ConnectionPool.from_url(
            options.url,
            password=settings.password,
            protocol=2,
            socket_timeout=None,
            socket_connect_timeout=None,
            **(tls if options.url.startswith("rediss://") else {}),
        )
        if not options.url.startswith("unix:"):
            self._pool.connection_class = _DialingTls if options.url.startswith("rediss:") else _Dialing
        self._files = [file for file in (options.ca_file, options.cert_file, options.key_file) if file]
        self._versions: list[object] | None = None
        self._connection: Any = None
        self.refusal = ""
        self._timeout_s = options.down_after_ms / 1000

    async def execute(self, commands: Sequence[Arguments], blocks_s: float = 0.0) -> list[Any]:
        """Send *commands* in one batch and return their replies, with None for each rejected one.

        *blocks_s* extends the timeout for a blocking command. Raises StoreFailure.
        """
        is_new = self._connection is None or not self._connection.is_connected
        if is_new:
            self._renew()
        connection = self._connection
        self.refusal = ""
        try:
            async with asyncio.timeout(self._timeout_s + blocks_s):
                await connection.send_packed_command(connection.pack_commands(commands))
                return [await self._read() for _ in commands]
        except (exceptions.RedisError, OSError, ValueError) as error:
            await self.close()
            cause = _cause(error)
            if not cause and is_new and isinstance(connection, SSLConnection) and _HUNG_UP.search(str(error)):
                cause = "it closes new TLS connections; it may want another certificate in store.cert_file"
            raise StoreFailure(_reason(error), cause) from None

    async def close(self) -> None:
        if self._connection is not None:
            await self._connection.disconnect(nowait=True)

    def _renew(self) -> None:
        """Create a new redis-py connection object, at first use or if the TLS files have changed.

        Otherwise the old one is kept with its TLS context, which is too slow to build for every attempt.
        """
        versions: list[object] = []
        for file in self._files:
            with suppress(OSError):
                found = Path(file).stat()
                versions.append((found.st_ino, found.st_mtime_ns, found.st_size))
        if versions != self._versions:
            self._versions = versions
            self._connection = self._pool.make_connection()  # type: ignore[no-untyped-call]

    async def _read(self) -> Any:
        try:
            return await self._connection.read_response()
        except exceptions.ResponseError as error:
            if _is_cluster(error):
                raise
            self.refusal = self.refusal or _cause(error)
            return None


def _is_cluster(error: Exception) -> bool:
    kinds = exceptions.AskError, exceptions.ClusterCrossSlotError, exceptions.ClusterDownError
    return isinstance(error, kinds) or "in cluster mode" in str(error)


def _cause(error: Exception) -> str:
    text = f"{type(error).__name__} {error}"
    for pattern, cause in _CAUSES.items():
        if re.search(pattern, text, re.IGNORECASE):
            return cause
    return ""


def _reason(error: Exception) -> str:
    if isinstance(error, TimeoutError | exceptions.TimeoutError):
        return "timeout"
    if isinstance(error, exceptions.AuthenticationError):
        return "authentication"
    if _is_cluster(error):
        return "cluster_mode"
    return "connection" if isinstance(error, OSError | exceptions.ConnectionError) else "protocol"
