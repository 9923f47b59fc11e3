"""Former name of `edge.wire.handler`. Callers of `edge.chain` import `Peer` from here."""

from edge.wire.handler import Handler, Peer, Service

__all__ = ["Handler", "Peer", "Service"]
