"""The HTTP/1.1 proxy engine, and the only importer of httptools.

    request:   listener ─► downstream ─► request_parser ─► active_request ─► forwarder ─► upstream
    response:  upstream ─► response_parser ─► forwarder ─► response_writer ─► downstream

A request moves by synchronous callbacks, and a `handler.Handler` makes all routing decisions. The parsers,
pool and timer wheel do no I/O. See docs/architecture/edge-wire.md for backpressure, closing and limits.
"""
