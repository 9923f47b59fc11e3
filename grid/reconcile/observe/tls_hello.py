"""Read the certificates that a TLS server presents, for a tenth of the CPU of a handshake.

A TLS 1.2 server answers a ClientHello with its chain in the clear (RFC 5246, 7.3), so nothing needs to be
decrypted or decoded. The answer proves no identity: use it only to notice that a verified chain has changed.
"""

import asyncio
import contextlib
import functools
import ssl
from collections.abc import Iterator

from grid.dial import dial

type Chain = tuple[bytes, ...]
"""DER certificates, leaf first."""

_HANDSHAKE_RECORD, _CERTIFICATE_MESSAGE = 22, 11
_MAX_BYTES, _MAX_READS = 32 * 1024, 32
# Shared, because one thread copies each read before the next.
_SCRATCH = memoryview(bytearray(16 * 1024))


async def presented_chain(host: str, port: int, server_name: str) -> Chain:
    """Connect to a TLS server and return the certificates that it presents, without verifying them.

    Returns () if the server shows none, which is the case if it requires TLS 1.3. Raises OSError.
    """
    loop = asyncio.get_running_loop()
    hello = _client_hello(server_name)
    transport, reader = await loop.create_connection(_ChainReader, **await dial(host, port))
    try:
        transport.write(hello)
        return await reader.chain
    finally:
        transport.abort()


def read_chain(data: bytes) -> Chain | None:
    """Extract the DER certificates from the first bytes of a TLS 1.2 server's handshake.

    Returns None if more bytes are needed, and () if the server sends no readable certificates.
    """
    records = list(_items(data, kind_bytes=3, length_bytes=2))
    messages = b"".join([body for kind, body in records if kind[0] == _HANDSHAKE_RECORD])
    for kind, body in _items(messages, kind_bytes=1, length_bytes=3):
        if kind[0] == _CERTIFICATE_MESSAGE:
            return tuple([der for _, der in _items(body[3:], kind_bytes=0, length_bytes=3)])
    kinds = {*data[:1], *(kind[0] for kind, _ in records)}
    return () if kinds - {_HANDSHAKE_RECORD} or len(data) > _MAX_BYTES else None


def _items(data: bytes, *, kind_bytes: int, length_bytes: int) -> Iterator[tuple[bytes, bytes]]:
    """Yield the (kind, body) of each complete type-length-value item."""
    at = 0
    while (start := at + kind_bytes + length_bytes) <= len(data):
        end = start + int.from_bytes(data[at + kind_bytes : start])
        if end > len(data):
            return
        yield data[at : at + kind_bytes], data[start:end]
        at = end


class _ChainReader(asyncio.BufferedProtocol):
    def __init__(self) -> None:
        self.chain: asyncio.Future[Chain] = asyncio.get_running_loop().create_future()
        self._data = b""
        self._reads = 0

    def get_buffer(self, _sizehint: int) -> memoryview:
        return _SCRATCH

    def buffer_updated(self, nbytes: int) -> None:
        self._data += _SCRATCH[:nbytes]
        self._reads += 1
        # Each read parses from the start, so give up on a server that sends a few bytes at a time.
        self._finish(read_chain(self._data) if self._reads <= _MAX_READS else ())

    def connection_lost(self, _exc: Exception | None) -> None:
        self._finish(())

    def _finish(self, chain: Chain | None) -> None:
        if chain is not None and not self.chain.done():
            self.chain.set_result(chain)


@functools.lru_cache(maxsize=4096)
def _client_hello(server_name: str) -> bytes:
    """Have OpenSSL write a ClientHello. It can be sent many times, because no key is derived from it."""
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        _tls12().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=server_name).do_handshake()
    return outgoing.read()


@functools.cache
def _tls12() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    return context
