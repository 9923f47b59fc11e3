"""Size and time limits for client connections."""

from collections.abc import Container
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Limits:
    """A listener's limits. The defaults suit a public edge.

    head_bytes, fields: head size and header count. nginx allows 8-32 KiB and Node 16 KiB; real clients send
        about twenty headers.
    target_bytes: the longest path and query; RFC 9112, 3 asks for at least 8,000.
    body_bytes: the largest request body, which filters can lower. Bodies are buffered, for routing by model
        and for failover.
    head_s, body_s: total time to receive the head and the body.
    body_idle_s: time between body reads.
    keepalive_s: idle time between requests.
    keepalive_least_s: minimum idle time before a drain closes a connection, like nginx's
        keepalive_min_timeout. It exceeds common client pool timeouts, so that no POST races with the close.
    requests: the most requests on one connection, so that load rebalances after a change.
    stall_s: how long a client may stop reading its response.
    pipelined: requests read ahead; later ones are dropped and the connection closes after the responses.
    linger_s: how long a rejected client's input is discarded, so that it can read the response.
    half_close: finish the response after a client's EOF. By default the request is cancelled, since
        completions cost money.
    response_bytes: the largest upstream response body; 0 is unlimited.
    trusted_proxies: the peer addresses that must send a PROXY protocol header, within `head_s`.
    stream_keepalive_s: the longest silence in an event stream before a comment line is sent; 0 for none.
    starts_streams: if true, a request for a stream gets a 200 head after `stream_keepalive_s` of silence,
        even before the upstream has answered.
    """

    head_bytes: int = 16 * 1024
    fields: int = 100
    target_bytes: int = 8 * 1024
    body_bytes: int = 10 * 1024 * 1024
    head_s: float = 10.0
    body_idle_s: float = 10.0
    body_s: float = 120.0
    keepalive_s: float = 75.0
    keepalive_least_s: float = 5.0
    requests: int = 10_000
    stall_s: float = 60.0
    pipelined: int = 32
    linger_s: float = 1.0
    half_close: bool = False
    response_bytes: int = 0
    trusted_proxies: Container[str] | None = None
    stream_keepalive_s: float = 0.0
    starts_streams: bool = False
