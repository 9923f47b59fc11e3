"""The quota limits of a tenant, and the requests and tokens that it has used in the current window."""

from typing import Final

UNLIMITED: Final = 10**18
MAX_TENANTS: Final = 100_000


class Allowance:
    """A tenant's limits, and how much of each a process may admit before the store has counted it."""

    __slots__ = ("request_batch", "requests", "token_batch", "tokens")

    def __init__(self, requests: int | None, tokens: int | None, overshoot_percent: float) -> None:
        self.requests = UNLIMITED if requests is None else requests
        self.tokens = UNLIMITED if tokens is None else tokens
        self.request_batch = _batch(requests, overshoot_percent)
        self.token_batch = _batch(tokens, overshoot_percent)


def _batch(limit: int | None, percent: float) -> int:
    return UNLIMITED if limit is None else int(limit * percent / 100)


class Usage:
    """The requests and tokens that one tenant has used in one quota window.

    requests, tokens: the amounts used through this process, including the reservations of running requests.
    held: the reserved tokens of this process's running requests, which are released if the process dies.
    other_*: the same three amounts for all other gateway processes, as of the store's last answer.
    unsynced_*: the amounts charged in this process that the store has not confirmed yet.
    is_synced: True once the store has reported this tenant's counts for the window.
    earlier_tokens: the tokens that were used before the gateway started, which count as another process's.
    stored: the store's last settled requests and tokens, in total and then of this process.
    """

    __slots__ = (
        "earlier_tokens",
        "held",
        "is_synced",
        "other_held",
        "other_requests",
        "other_tokens",
        "requests",
        "stored",
        "tenant",
        "tokens",
        "unsynced_requests",
        "unsynced_tokens",
        "window",
    )

    def __init__(self, tenant: str, window: int, earlier_tokens: int = 0) -> None:
        self.tenant, self.window = tenant, window
        self.requests = self.tokens = self.other_requests = 0
        self.earlier_tokens = self.other_tokens = earlier_tokens
        self.held = self.other_held = self.unsynced_requests = self.unsynced_tokens = 0
        self.is_synced = False
        self.stored: tuple[int, int, int, int] = (0, 0, 0, 0)

    def add(self, requests: int, tokens: int, held: int) -> None:
        """Add *requests* and *tokens* to the tenant's quota counts; negative amounts are refunds.

        *held* is the part of *tokens* that is only reserved for running requests.
        """
        self.held += held
        self.requests += requests
        self.tokens += tokens
        if requests > 0:
            self.unsynced_requests += requests
        if tokens > 0:
            self.unsynced_tokens += tokens

    def is_ahead(self, allowance: Allowance, times: int = 1) -> bool:
        """Return whether this process has admitted more than it may before syncing with the store.

        *allowance* sets that margin. The amounts that the store has not confirmed yet are multiplied by
        *times* first, so 2 detects that half of the margin is used. The result is always true before the
        store's first answer.
        """
        return (
            not self.is_synced
            or self.unsynced_requests * times > allowance.request_batch
            or self.unsynced_tokens * times > allowance.token_batch
        )


class WindowCounts:
    """The usage of each tenant in the current window. Kept across reloads.

    writer: the ID under which the store keeps these counts; chosen on first use, so each worker has its own.
    earlier: by tenant, the tokens that were used in this window before the gateway started.
    """

    __slots__ = ("earlier", "rows", "window", "window_s", "writer")

    def __init__(self, window_s: int) -> None:
        self.window_s = window_s
        self.window = -1
        self.writer = ""
        self.rows: dict[str, Usage] = {}
        self.earlier: dict[str, int] = {}

    def advance(self, wall: float) -> None:
        """Start a new quota window with empty counts if the Unix time *wall* is past the current one.

        If the clock steps back into the previous window, the counts are kept.
        """
        window = int(wall) // self.window_s
        if window > self.window or window < self.window - 1:
            self.window, self.rows = window, {}
            self.earlier = {}

    def usage(self, tenant: str, wall: float) -> Usage | None:
        """Return the tenant's counts for the current quota window, creating them if needed.

        Returns None if the table is full, because evicting another tenant would reset its quota.
        """
        self.advance(wall)
        usage = self.rows.get(tenant)
        if usage is None and len(self.rows) < MAX_TENANTS:
            usage = self.rows[tenant] = Usage(tenant, self.window, self.earlier.get(tenant, 0))
        return usage

    def reset_s(self, wall: float) -> int:
        """Return the seconds until the next window, rounded up."""
        return max(1, (self.window + 1) * self.window_s - int(wall))
