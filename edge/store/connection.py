"""One pipelined redis-py connection. Imported only by gateways that have a store."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

from redis import exceptions
from redis.asyncio import ConnectionPool

from edge.store.settings import Arguments, StoreSettings


class StoreFailure(Exception):
    """The store did not answer. The message is a fixed word, since a server's error can echo the password."""


class StoreConnection:
    """Connects on first use and after each failure."""

    def __init__(self, settings: StoreSettings) -> None:
        options = settings.options
        tls = {
            "ssl_ca_certs": options.ca_file,
            "ssl_certfile": options.cert_file,
            "ssl_keyfile": options.key_file,
            "ssl_check_hostname": True,
        }
        pool = ConnectionPool.from_url(
            options.url,
            password=settings.password,
            protocol=2,
            socket_timeout=None,
            socket_connect_timeout=None,
            **(tls if options.url.startswith("rediss://") else {}),
        )
        self._connection = pool.make_connection()  # type: ignore[no-untyped-call]
        self._timeout_s = options.down_after_ms / 1000

    async def execute(self, commands: Sequence[Arguments], blocks_s: float = 0.0) -> list[Any]:
        """Return the replies, with None for a command that the server rejected. Raises StoreFailure."""
        connection = self._connection
        try:
            async with asyncio.timeout(self._timeout_s + blocks_s):
                await connection.send_packed_command(connection.pack_commands(commands))
                return [await self._read() for _ in commands]
        except (exceptions.RedisError, OSError, ValueError) as error:
            await self.close()
            raise StoreFailure(_reason(error)) from None

    async def close(self) -> None:
        await self._connection.disconnect(nowait=True)

    async def _read(self) -> Any:
        try:
            return await self._connection.read_response()
        except exceptions.ResponseError:
            return None


def _reason(error: Exception) -> str:
    if isinstance(error, TimeoutError | exceptions.TimeoutError):
        return "timeout"
    if isinstance(error, exceptions.AuthenticationError):
        return "authentication"
    return "connection" if isinstance(error, OSError | exceptions.ConnectionError) else "protocol"
