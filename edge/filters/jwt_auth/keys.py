"""A JWT issuer's cached signing keys, and the requests that wait for them to be fetched again.

The fetching itself is in `edge.server.jwks_refresh`.
"""

import asyncio
import json
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

RETRY_S = 5.0
"""The shortest time in seconds between key fetches caused by a failure or an unknown key ID."""
MAX_BYTES = 1024 * 1024
_WAIT_S = 8.0
_MAX_WAITERS = 1024
_MAX_KEYS = 100
_PRIVATE = frozenset(("d", "p", "q", "dp", "dq", "qi", "oth"))

type Jwk = dict[str, Any]
type Waiter = Callable[[bool | None], None]
"""The callback of a request that waits for signing keys. It is called once.

Its argument is True if the keys were fetched by a fetch that began after the request started waiting, False
if no such fetch succeeded, and None if the request should check its token again and may wait once more.
"""


def read_key_set(text: bytes) -> tuple[Jwk, ...]:
    """Return the public signing keys of a JWK Set. Raises ValueError, which never quotes the text."""
    try:
        keys = json.loads(text)["keys"]
    except json.JSONDecodeError as error:
        raise ValueError(f"expected a JWK Set, but line {error.lineno} is not valid JSON") from None
    except ValueError, TypeError, KeyError, RecursionError:
        keys = None
    if not isinstance(keys, list) or len(keys) > _MAX_KEYS:
        raise ValueError(f'expected a JWK Set, {{"keys": [...]}} in JSON, of at most {_MAX_KEYS} keys')
    return tuple(
        {name: value for name, value in key.items() if name not in _PRIVATE}
        for key in keys
        if isinstance(key, dict) and _verifies(key)
    )


def _verifies(key: Jwk) -> bool:
    """Return whether a JWK may be used to verify signatures (RFC 7517, 4.2 and 4.3)."""
    operations = key.get("key_ops", ["verify"])
    return key.get("use", "sig") == "sig" and isinstance(operations, list) and "verify" in operations


@dataclass(slots=True)
class SigningKeys:
    """The last fetched JWK Set; an empty one revokes every key. Times are monotonic seconds.

    has_failed: True if the last fetch failed.
    waiters: the waiting requests' callbacks, each with the timer that ends its wait.
    wake: tells the refresh loop that a fetch is wanted.
    """

    jwks: tuple[Jwk, ...] = ()
    fetched_at: float = -math.inf
    tried_at: float = -math.inf
    has_failed: bool = False
    is_fetching: bool = False
    waiters: dict[Waiter, asyncio.TimerHandle] = field(default_factory=dict)
    wake: Callable[[], None] | None = None

    def is_due(self, refresh_s: float, now: float) -> bool:
        interval_s = min(RETRY_S, refresh_s) if self.has_failed or self.waiters else refresh_s
        return not self.is_fetching and now - self.tried_at >= interval_s

    def wait(self, waiter: Waiter) -> bool:
        """Ask for a fetch of the keys, and call *waiter* after it or on a timeout.

        Returns False, and does neither, if too many requests are already waiting.
        """
        if len(self.waiters) >= _MAX_WAITERS:
            return False
        self.waiters[waiter] = asyncio.get_running_loop().call_later(_WAIT_S, self.release, waiter, False)  # noqa: FBT003
        if self.wake is not None:
            self.wake()
        return True

    def release(self, waiter: Waiter, is_current: bool | None) -> None:
        timer = self.waiters.pop(waiter, None)
        if timer is not None:
            timer.cancel()
            waiter(is_current)
