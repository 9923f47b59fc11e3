"""The commands that the supervisor sends to a worker, and the worker's results."""

from typing import Any

from msgspec import Struct

from edge.config.limits import Suspension
from edge.money.usage_ledger import Totals
from edge.shared_memory import Region
from grid.contract.status import GatewayStatus


class Prepare(Struct, tag=True):
    """Tells a worker to build the configuration that is on disk, without activating it."""

    regions: dict[str, Region]


class Commit(Struct, tag=True):
    """Tells a worker to activate the configuration that it has prepared.

    The supervisor has already sent the sockets of `listeners`, in that order.
    """

    listeners: list[str]


class Revoke(Struct, tag=True):
    """Tells a worker to stop accepting the API keys with these hashes, given by filter ID."""

    keys: dict[str, set[bytes]]


class Suspend(Struct, tag=True):
    """Tells a worker to refuse exactly these tenants, given by listener."""

    tenants: dict[str, list[Suspension]]


class OfferOverlay(Struct, tag=True):
    """Gives a worker the content of an overlay file, as the supervisor read it."""

    path: str
    content: bytes | None
    now: float
    modified_at: float | None


class SetDraining(Struct, tag=True):
    enabled: bool


class Stop(Struct, tag=True):
    """Tells a worker to drain and exit. A second Stop ends the drain at once."""


class GetState(Struct, tag=True):
    pass


class GetMetrics(Struct, tag=True):
    pass


class TakeUsage(Struct, tag=True):
    """Asks a worker for the usage that it has counted since the last TakeUsage."""


Change = Prepare | Commit | Revoke | Suspend | OfferOverlay | Stop
"""The commands that a worker queues and runs one at a time, in order, since they may take time.

The worker answers the supervisor's other commands, such as GetState, at once.
"""
Command = Change | SetDraining | GetState | GetMetrics | TakeUsage


class Prepared(Struct, tag=True):
    """A worker's answer when it is asked to prepare a reload.

    Attributes:
        digest: The hash of the files that the worker read; empty if they changed meanwhile or were invalid.
    """

    digest: str


class State(Struct, tag=True):
    """A worker's answer to GetState: its data for the `/status` and `/details` admin endpoints."""

    status: GatewayStatus
    details: dict[str, Any]


class Family(Struct):
    """A metric and its samples, each as (name, labels, value)."""

    name: str
    help: str
    type: str
    samples: list[tuple[str, tuple[tuple[str, str], ...], float]]


class Families(Struct, tag=True):
    families: list[Family]


class NewUsage(Struct, tag=True):
    totals: Totals


Result = Prepared | State | Families | NewUsage | None
