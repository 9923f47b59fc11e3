"""End the open connections whose peer's certificate has expired, or whose CA is no longer trusted.

TLS verifies a peer once, in the handshake, and a busy connection could otherwise be used without end.
"""

from collections.abc import Iterable, Mapping

from edge.clusters.build import ManagedCluster
from edge.tls import ListenerTls
from edge.wire.listener import Listener
from edge.wire.upstream import UpstreamConnection


def retire_clients(listener: Listener, tls: ListenerTls, now: float) -> int:
    """Close a listener's connections whose client certificate is no longer trusted; return how many.

    A connection with a request in progress closes after its response.
    """
    count = 0
    for connection in tuple(listener.connections):
        if connection.peer.certificate is None:
            continue
        session = connection.tls_session()
        if session is not None and not tls.is_trusted(session, now):
            connection.retire()
            count += 1
    return count


def retire_upstreams(
    connections: Iterable[UpstreamConnection], clusters: Mapping[str, ManagedCluster], now: float
) -> int:
    """Close the upstream connections whose server certificate is no longer trusted; return how many.

    Each is checked against its cluster's current TLS settings. A connection with a request in progress closes
    after its response.
    """
    count = 0
    for connection in tuple(connections):
        managed = clusters.get(connection.cluster.name)
        if managed is None or managed.context is None:
            continue
        session = connection.tls_session()
        if session is not None and not managed.context.current.is_trusted(session, now):
            connection.retire()
            count += 1
    return count
