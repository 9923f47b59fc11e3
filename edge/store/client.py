"""The Redis or Valkey client, which sends batched commands in the background and tracks outages.

One batch is in flight at a time, so work that arrives meanwhile joins the next and nothing queues without
bound. A request that needs an answer waits under a deadline. While the store is down, none waits.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from edge.store.settings import Command, StorePlan
from edge.telemetry.metrics import EdgeMetrics
from grid.contract.status import StoreStatus

if TYPE_CHECKING:
    from edge.store.connection import StoreConnection

log = logging.getLogger("edge.store")

_PROBE_S: Final = 0.5
_OWN_PROBE_S: Final = 2.0
_RETRY_S: Final = 0.25
_FEED_BLOCK_MS: Final = 2_000
_FEED_BATCH: Final = 512
# A scripted write, because a replica, a full server or a narrow ACL still answers PING. It names two
# keys of different slots, which even a cluster of one node refuses.
_PROBE: Final = "return redis.call('SET', KEYS[1], 1, 'PX', 10000)"


def _check(replies: list[object], connection: StoreConnection) -> None:
    from edge.store.connection import StoreFailure

    if None in replies:
        raise StoreFailure("write_refused", connection.refusal)


class Waiter:
    """A request's wait for a reply from the store. *then* is called once, with whether it came in time."""

    __slots__ = ("_store", "_then", "_timer")

    def __init__(self, store: Store, timeout_s: float, then: Callable[[bool], None]) -> None:
        self._store = store
        self._then: Callable[[bool], None] | None = then
        self._timer = asyncio.get_running_loop().call_later(timeout_s, self.finish, "timeout")

    def finish(self, outcome: str) -> None:
        """End the wait for the store, and schedule its callback. Later calls do nothing.

        *outcome* is `answered`, `timeout` or `failed`, and is counted in the metrics.
        """
        then, self._then = self._then, None
        if then is not None:
            self._timer.cancel()
            self._store.waiters.discard(self)
            self._store.metrics.store_waits.add(outcome)
            asyncio.get_running_loop().call_soon(then, outcome == "answered")


class Store:
    """The process's store client, which outlives reloads.

    is_usable: True if the store is up, or the first attempt to reach it has not failed yet.
    """

    def __init__(self, metrics: EdgeMetrics) -> None:
        self.metrics = metrics
        self.is_usable = False
        self.waiters: set[Waiter] = set()
        self._plan: StorePlan | None = None
        self._is_up = False
        self._failures = 0
        self._last_failure: str | None = None
        self._last_cause = ""
        self._refusals: set[object] = set()
        self._is_stopping = False
        self._woken = asyncio.Event()
        self._batch_timer: asyncio.TimerHandle | None = None
        self._probe_timer: asyncio.TimerHandle | None = None  # None while a probe is due
        self._probed_at = 0.0
        self._exchanging: asyncio.Task[None] | None = None
        self._following: asyncio.Task[None] | None = None

    def activate(self, plan: StorePlan | None, group: asyncio.TaskGroup) -> None:
        """Switch the client to a configuration's store settings and filters, or disconnect without *plan*.

        The connections are kept if the settings are the same. The background tasks run in *group*.
        """
        before, self._plan = self._plan, plan
        if plan is None or before is None or plan.settings != before.settings:
            self._disconnect()
            self.metrics.store_up.clear()
            if plan is not None:
                self.is_usable, self.metrics.store_up[()] = True, 0.0
                self._exchanging = group.create_task(self._exchange(plan))
        if plan is not None and plan.followers and self._following is None:
            self._following = group.create_task(self._follow(plan))
        self.wake()  # for the plan's new users

    async def stop(self) -> None:
        """Send what is pending, if the store is up, and disconnect."""
        if self._exchanging is not None and self._is_up:
            self._is_stopping = True
            self.wake()
            await asyncio.wait([self._exchanging])
        self._disconnect()

    def wake(self) -> None:
        """Send the pending commands to the store without waiting for the sync interval."""
        self._woken.set()

    def wake_soon(self) -> None:
        """Send the pending commands to the store within `sync_interval_ms`.

        Without this call or `wake`, they are sent only with the next health probe.
        """
        if self._batch_timer is None and self._plan is not None:
            interval_s = self._plan.settings.options.sync_interval_ms / 1000
            self._batch_timer = asyncio.get_running_loop().call_later(interval_s, self.wake)

    def wait(self, then: Callable[[bool], None]) -> Waiter:
        """Return a Waiter for a request that needs the store's answer, and send the next batch now.

        The caller finishes the Waiter when its command is done, or else it times out. *then* is called with
        whether the store answered.
        """
        waiter = Waiter(self, self._plan.settings.options.timeout_ms / 1000 if self._plan else 0, then)
        self.waiters.add(waiter)
        self.wake()
        return waiter

    def note_failure(self, user: object, reason: str | None) -> None:
        """Record or clear a failure of a component, *user*, that has its own connection to the store.

        This client notices outages itself, but not an ACL that refuses only that component's commands or
        keys. So the reasons `write_refused` and `protocol` make the store be reported as down, while quotas
        and sessions go on using it. Any other *reason*, or None, clears the failure.
        """
        if reason in ("write_refused", "protocol"):
            self._refusals.add(user)
            self._failures += 1
            self._last_failure = reason
        else:
            self._refusals.discard(user)

    def note_write(self) -> None:
        """Postpone the store's health probe, because a write on another connection has just succeeded.

        This client's own connection can break alone, so the probe is postponed only within 2 s of the last
        one.
        """
        if time.monotonic() - self._probed_at < _OWN_PROBE_S:
            self._schedule_probe()

    def status(self) -> StoreStatus:
        is_up = self._is_up and not self._refusals
        return StoreStatus(up=is_up, failures=self._failures, last_failure=self._last_failure)

    def _disconnect(self) -> None:
        for task in (self._exchanging, self._following):
            if task is not None:
                task.cancel()
        self._exchanging = self._following = None
        self._release_waiters()

    def _release_waiters(self) -> None:
        self._is_up = self.is_usable = False
        for waiter in tuple(self.waiters):
            waiter.finish("failed")

    async def _exchange(self, plan: StorePlan) -> None:
        from edge.store.connection import StoreConnection, StoreFailure

        connection = StoreConnection(plan.settings)
        try:
            while True:
                is_last = self._is_stopping
                self._woken.clear()
                try:
                    if not self._is_up or self._probe_timer is None:
                        await self._probe(connection, self._plan or plan)
                        self._probed_at = time.monotonic()
                        self._schedule_probe()
                    await self._send_batch(connection)
                    self._mark_up()
                except Exception as error:  # neither a reply nor a bug may stop the gateway
                    if isinstance(error, StoreFailure):
                        self._mark_down(str(error), error.cause)
                    else:
                        log.exception("store exchange failed")
                        self._mark_down("protocol", "")
                    # After a Redis failover, this connection may lead to a replica that refuses writes.
                    # Connecting again reaches the new primary.
                    await connection.close()
                    if self._is_stopping:
                        return
                    await asyncio.sleep(_RETRY_S)
                    continue
                if is_last:
                    return
                await self._woken.wait()
        finally:
            await connection.close()

    def _schedule_probe(self) -> None:
        if self._probe_timer is not None:
            self._probe_timer.cancel()
        self._probe_timer = asyncio.get_running_loop().call_later(_PROBE_S, self._ask_for_probe)

    def _ask_for_probe(self) -> None:
        self._probe_timer = None
        self.wake()

    async def _probe(self, connection: StoreConnection, plan: StorePlan) -> None:
        own = "EVAL", _PROBE, 2, plan.key("probe"), plan.key("probe:{slot}")
        _check(await connection.execute([own, *plan.probes]), connection)

    async def _send_batch(self, connection: StoreConnection) -> None:
        if self._batch_timer is not None:
            self._batch_timer.cancel()
            self._batch_timer = None
        users = self._plan.users if self._plan else ()
        commands: list[Command] = [command for user in users for command in user.commands()]
        if not commands:
            return
        began = time.monotonic()
        replies: list[object] = [None] * len(commands)
        try:
            replies = await connection.execute([command.arguments for command in commands])
            self.metrics.store_round_trip.observe(time.monotonic() - began)
        finally:
            for command, reply in zip(commands, replies, strict=True):
                self.metrics.store_commands.add("failed" if reply is None else "ok")
                command.done(reply)
        _check(replies, connection)

    async def _follow(self, plan: StorePlan) -> None:
        """Pass each entry of the store's change feed to the plan's followers, until cancelled.

        This uses a second connection, and resumes after an outage where it left off.
        """
        from edge.store.connection import StoreConnection, StoreFailure

        connection, key = StoreConnection(plan.settings), plan.feed_key
        cursor: bytes | None = None
        read = ("XREAD", "COUNT", _FEED_BATCH, "BLOCK", _FEED_BLOCK_MS, "STREAMS", key)
        try:
            while True:
                try:
                    if cursor is None:
                        (newest,) = await connection.execute([("XREVRANGE", key, "+", "-", "COUNT", 1)])
                        cursor = newest[0][0] if newest else b"0"
                    began = time.monotonic()
                    (streams,) = await connection.execute([(*read, cursor)], _FEED_BLOCK_MS / 1000)
                    for entry_id, fields in streams[0][1] if streams else ():
                        cursor = entry_id
                        for follower in self._plan.followers if self._plan else ():
                            follower(fields[0], fields[1])
                    if streams or time.monotonic() - began > _RETRY_S:
                        continue
                    self.metrics.store_commands.add("failed")  # XREAD was rejected, or it would have blocked
                    await connection.close()
                except StoreFailure:
                    pass  # the other connection reports outages
                except Exception:
                    log.exception("reading the store's change feed failed")
                await asyncio.sleep(_RETRY_S)
        finally:
            await connection.close()

    def _mark_up(self) -> None:
        if not self._is_up:
            log.info("store", extra={"state": "up"})
        self._is_up = self.is_usable = True
        self.metrics.store_up[()] = 0.0 if self._refusals else 1.0

    def _mark_down(self, reason: str, cause: str) -> None:
        if self.is_usable or (reason, cause) != (self._last_failure, self._last_cause):
            fields = {"state": "down", "reason": reason}
            if cause:
                fields["cause"] = cause
            log.warning("store", extra=fields)
        self._last_cause = cause
        self._failures += 1
        self._last_failure = reason
        self.metrics.store_up[()] = 0.0
        self.metrics.store_failures.add(reason)
        self._release_waiters()
