"""The schema of a gateway's `/status` response, which the operator reads to track overlay rollout.

`accepted` is the last overlay that passed `parse`; `serving` is the one that routes requests. They differ
during activation, while draining, and after expiry under a hard policy.

The body does not authenticate the gateway: the operator pins the connection's certificate instead.
"""

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Annotated, Literal

import msgspec

from grid.contract.reasons import RejectReason

# 1,024 capabilities with 256-byte names, doubled by JSON escaping, need about 600 KiB.
MAX_STATUS_BYTES = 1024 * 1024
# The largest integer that every JSON parser keeps exact: nine billion dollars.
MAX_MICRO_USD = 2**53 - 1
# A gateway sends `outcomes` and `limits` only to a reader that names them in its query.
OUTCOMES_QUERY = "outcomes"
MAX_OUTCOMES = 1024
LIMITS_QUERY = "limits"
FULL_QUERY = f"{OUTCOMES_QUERY}&{LIMITS_QUERY}"
_MAX_LIMIT_ENTRIES = 20


class NotReady(StrEnum):
    """Reasons why a gateway fails its readiness check."""

    NO_LISTENER = "no_listener"
    NO_OVERLAY = "no_overlay"
    OVERLAY_AGED = "overlay_aged"
    OVERLAY_EXPIRED = "overlay_expired"
    NO_COVERAGE = "no_coverage"
    TLS_MISSING = "tls_missing"
    AUTH_MISSING = "auth_missing"
    STORE_UNREAD = "store_unread"
    DRAINING = "draining"


class Loaded(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A summary of an overlay that a gateway loaded, as its `/status` response shows it.

    Timestamps are Unix seconds on the gateway's clock.

    Attributes:
        revision: None for formats without revisions.
        label: The revision as sent in request headers.
    """

    revision: int | None
    label: str
    digest: str
    generated_at: float | None
    valid_until: float | None
    accepted_at: float
    candidates: int


class Rejection(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The reason and time of the gateway's last overlay rejection."""

    reason: RejectReason
    at: float


class Coverage(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How many models and tools a gateway can route, as its `/status` response shows it.

    routes: the number of models and tools that have a candidate.
    open: how many of those accept new sessions.
    missing: how many the gateway's config requires that are not open.
    """

    routes: int
    open: int
    missing: int


class Covered(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The number of candidates that a gateway has for one model or tool, in its `/status` response.

    `candidates` counts those with a configured upstream cluster, and `open` those that accept new sessions.
    """

    kind: str
    name: str
    candidates: int
    open: int


class StoreStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a gateway's shared store, with the count and last reason of failures to reach it."""

    up: bool
    failures: int
    last_failure: str | None


class SpendReport(msgspec.Struct, frozen=True, kw_only=True):
    """What tenants have spent through one gateway process since it started. Amounts only grow.

    source: random, and new after each restart.
    started_at: when the process first spent, or else started, in Unix seconds on the gateway's clock.
    micro_usd: millionths of a dollar by tenant.
    """

    source: Annotated[str, msgspec.Meta(min_length=1, max_length=64)]
    started_at: Annotated[int, msgspec.Meta(ge=0, le=MAX_MICRO_USD)]
    micro_usd: dict[str, Annotated[int, msgspec.Meta(ge=0, le=MAX_MICRO_USD)]]


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of the latest requests that a gateway sent to one candidate.

    Attributes:
        candidate: The candidate's stable ID.
        at: When the latest request ended, in Unix seconds on the gateway's clock.
        answered: True if a request got a complete, successful response, and no request has failed since.
        failures: How many requests have failed in a row. Reset to 0 once those failures are out of date.
        cause: Why the latest request did not succeed, such as `status 401`. If `failures` is 0, the request
            itself was at fault.
        by_gateway: True if the gateway itself refused the requests for this model. This ends once a request
            for the model reaches any provider.
    """

    candidate: Annotated[str, msgspec.Meta(max_length=256)]
    at: float
    answered: bool = False
    failures: Annotated[int, msgspec.Meta(ge=0)] = 0
    cause: Annotated[str, msgspec.Meta(max_length=64)] = ""
    by_gateway: bool = False


def latest_outcomes(outcomes: Iterable[Outcome]) -> tuple[Outcome, ...]:
    """Return each candidate's newest request outcome, with failing candidates first, up to 1,024.

    Of two outcomes with the same time, the one that comes later in *outcomes* wins.
    """
    latest: dict[str, Outcome] = {}
    for outcome in sorted(outcomes, key=lambda each: each.at):
        latest[outcome.candidate] = outcome
    ordered = sorted(latest.values(), key=lambda each: (not each.failures, each.candidate))
    return tuple(ordered[:MAX_OUTCOMES])


class EdgeCap(msgspec.Struct, frozen=True, kw_only=True, order=True):
    """A cap on a model's upstream in an edge's own configuration, which binds no other edge.

    Attributes:
        cluster: The upstream's cluster, or "" for all of the model's external candidates.
        spending: The same prices and caps as an InferenceProvider's `spending`, in YAML.
    """

    model: str
    cluster: str
    spending: Annotated[str, msgspec.Meta(max_length=512)]


class LimitReport(msgspec.Struct, frozen=True, kw_only=True):
    """A gateway's report of the reasons why its spending limits may not apply.

    Each list of messages has at most 20 entries.

    Attributes:
        unpriced: The models that tenants can use without a price.
        idle_caps: A message for each spending cap that matches no route, and so never applies.
        caps: The gateway's own caps on upstreams.
        problems: A message for each limit or key that needs the operator, such as an abandoned one.
        differences: A message for each limit on which the files of gateways with shared keys differ.
    """

    unpriced: tuple[str, ...] = ()
    idle_caps: tuple[str, ...] = ()
    caps: tuple[EdgeCap, ...] = ()
    problems: tuple[str, ...] = ()
    differences: tuple[str, ...] = ()


def merge_limits(reports: Sequence[LimitReport]) -> LimitReport:
    """Combine the spending limit reports of several listeners, workers or replicas into one report."""
    return LimitReport(
        unpriced=_first_messages(each.unpriced for each in reports),
        idle_caps=_first_messages(each.idle_caps for each in reports),
        caps=tuple(sorted({cap for each in reports for cap in each.caps})),
        problems=_first_messages(each.problems for each in reports),
        differences=_first_messages(each.differences for each in reports),
    )


def _first_messages(lists: Iterable[tuple[str, ...]]) -> tuple[str, ...]:
    return tuple(sorted(set().union(*lists))[:_MAX_LIMIT_ENTRIES])


class GatewayStatus(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The body of a gateway's `/status` response.

    Attributes:
        age_s: The seconds since an overlay was accepted or refreshed, or None before the first overlay.
        covered: The overlay's models and tools, in document order. If there are more than 1,024, those that
            lack an upstream cluster come first, and the list is cut at 1,024.
        bindings: The number of sessions bound to a candidate.
        store, spend: The shared store's state and the tenants' spend. Each is omitted unless it is
            configured.
        outcomes: How the latest requests to each candidate ended. Sent only for `/status?outcomes`.
        limits: Why spending limits may not apply. Sent only for `/status?limits`.
    """

    api_version: Literal["grid.praxis.fast/status/v1alpha1"] = "grid.praxis.fast/status/v1alpha1"
    network: str
    gateway: str
    site: str
    ready: bool
    not_ready: tuple[NotReady, ...]
    draining: bool
    accepted: Loaded | None
    serving: Loaded | None
    age_s: float | None
    rejections: int
    last_rejection: Rejection | None
    coverage: Coverage
    covered: tuple[Covered, ...] = ()
    bindings: int = 0
    store: StoreStatus | msgspec.UnsetType = msgspec.UNSET
    spend: tuple[SpendReport, ...] | msgspec.UnsetType = msgspec.UNSET
    outcomes: tuple[Outcome, ...] | msgspec.UnsetType = msgspec.UNSET
    limits: LimitReport | msgspec.UnsetType = msgspec.UNSET


class StatusRejected(Exception):
    """A response body is not a valid gateway status."""


def read_status(data: bytes) -> GatewayStatus:
    """Parse a gateway status. Raises StatusRejected if it is invalid or exceeds 1 MiB."""
    if len(data) > MAX_STATUS_BYTES:
        raise StatusRejected(f"{len(data)} bytes exceed the limit of {MAX_STATUS_BYTES}")
    try:
        return msgspec.json.decode(data, type=GatewayStatus)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise StatusRejected(str(error)) from None


def write_status(status: GatewayStatus) -> bytes:
    """Encode a gateway status as one line of JSON."""
    return msgspec.json.encode(status)
