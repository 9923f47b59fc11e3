"""The Filter protocol, and the ordering constraints that a filter declares."""

from typing import Protocol

from praxis_frozen import Frozen


class Traits(Frozen):
    """A filter's ordering constraints, exposed as its `traits` attribute.

    reads, writes: names of the Exchange fields that the filter requires and sets.
    heeds: Exchange fields that the filter uses if another filter sets them.
    security: True if the filter must be unconditional, fail closed and precede routing.
    ends: True if the filter responds to every request that reaches it.
    first: True if the filter must be first in its chain.
    guard: the type of another filter, which must be first in the chain and unconditional.
    needs_client_certificate: True if the chain's listeners must require a client certificate.
    is_body_filter: True if the filter has an `on_head`, but needs the `reads` fields only in `on_body`.
    """

    reads: frozenset[str] = frozenset()
    writes: frozenset[str] = frozenset()
    heeds: frozenset[str] = frozenset()
    security: bool = False
    ends: bool = False
    first: bool = False
    guard: str | None = None
    needs_client_certificate: bool = False
    is_body_filter: bool = False


class Filter(Protocol):
    """An object with `traits` and at least one hook.

    `on_head(exchange)` and `on_body(exchange)` return a Response or None. `on_reply(exchange, reply)` and
    `on_end(exchange)` return None.
    """

    @property
    def traits(self) -> Traits:
        """Ordering constraints, usually shared by the class."""
