"""Observe, rewrite or mask each new piece of an upstream response body before the client gets it."""

from edge.wire.chunks import chunk_payloads
from edge.wire.handler import BodyObserver, BodyRewriter
from edge.wire.key_mask import KeyMask, shows_error
from edge.wire.response_parser import ResponseParser


def observe_body(observer: BodyObserver | None, reader: ResponseParser) -> None:
    if observer is None:
        return
    if reader.raw is not None:
        observer.observe(reader.raw, is_framed=True)
    else:
        for piece in reader.pieces:
            observer.observe(piece, is_framed=False)


def rewrite_body(rewriter: BodyRewriter, observer: BodyObserver | None, reader: ResponseParser) -> bool:
    """Replace the newly parsed body data with the rewriter's output, after showing it to *observer*.

    Returns True, or False if the rewriter would have to buffer too much.
    """
    received = b"".join(reader.pieces if reader.raw is None else chunk_payloads(reader.raw))
    if observer is not None:
        observer.observe(received, is_framed=False)
    data = rewriter.rewrite(received, last=reader.complete)
    reader.raw, reader.pieces = None, [data] if data else []
    return data is not None


def hide_key(key: bytes, mask: KeyMask | None, reader: ResponseParser) -> KeyMask | None:
    """Mask the provider's *key* in the newly parsed body data, once the response has shown an error.

    Returns the mask to pass in with the next data, or None if there has been no error yet.
    """
    if mask is None:
        if not shows_error(b"".join(reader.pieces) if reader.raw is None else reader.raw):
            return None
        mask = KeyMask(key)
    rewrite_body(mask, None, reader)
    return mask
