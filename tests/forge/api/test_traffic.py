"""Traffic and waits with calls that fail, hang or are asynchronous."""

import asyncio
import itertools
import sys
import threading
import warnings
from subprocess import CompletedProcess
from types import SimpleNamespace

import httpx
import pytest
import redis
import urllib3

from forge.api import Traffic, open_lab
from forge.errors import UsageError


@pytest.fixture
def hang():
    released = threading.Event()
    yield released.wait
    released.set()


@pytest.fixture
def lab(tmp_path):
    (tmp_path / "forge.yaml").write_text(
        "{apiVersion: forge.praxis.dev/v1alpha1, kind: Environment, metadata: {name: a}, spec: {runtime: {}}}"
    )
    return open_lab(tmp_path)


async def refuse():
    raise ConnectionError


async def leave():
    sys.exit()


class Awaitable:
    def __await__(self):
        return refuse().__await__()


class Handle:
    """A result that arrives later, as kazoo returns it."""

    def successful(self):
        return False


@pytest.mark.parametrize(
    ("call", "error"),
    [
        (lambda: None, ""),
        (lambda: 0, ""),
        (lambda: False, "returned False"),
        (lambda: httpx.Response(503), "status 503"),
        (lambda: httpx.Response(404), ""),
        (lambda: urllib3.HTTPResponse(status=500), "status 500"),
        (lambda: SimpleNamespace(status=503), ""),
        (lambda: CompletedProcess(["curl"], 7), "exit code 7"),
        (lambda: CompletedProcess(["curl"], 0), ""),
        (lambda: 1 / 0, "ZeroDivisionError"),
        (lambda: pytest.fail("no"), "Failed"),
        (leave, "SystemExit"),
        (refuse, "ConnectionError"),
        (Awaitable, "ConnectionError"),
        (Handle, "returned something that it did not run"),
        (lambda: [Handle()], "returned something that it did not run"),
        (lambda: redis.Redis().pipeline().set("a", 1), "returned something that it did not run"),
        (lambda: refuse, "returned something that it did not run"),
        (lambda: (yield), "returned something that it did not run"),
    ],
)
def test_what_counts_as_a_failure(call, error):
    with Traffic(call, rate=200, timeout="1m") as traffic:
        traffic.wait(2)
    assert len(traffic.requests) >= 3
    assert {request.error for request in traffic.requests} == {error}


def test_traffics_and_waits_share_one_event_loop(lab):
    async def loop():
        return asyncio.get_running_loop()

    with Traffic(loop, rate=200, timeout="1m") as traffic:
        traffic.wait(2)
    assert {request.value for request in traffic.requests} == {lab.run_async(loop())}
    assert lab.wait_until(loop, within="1m") is lab.run_async(loop())


@pytest.mark.parametrize("action", ["default", "ignore"])
def test_a_forgotten_await_is_a_mistake_in_every_call(lab, action):
    async def forget():
        return refuse() is not None

    with warnings.catch_warnings(record=True, action=action):
        lab.run_async(forget())
        with Traffic(forget, rate=200, timeout="1m") as traffic:
            traffic.wait(2)
        with pytest.raises(AssertionError, match="a missing await: coroutine 'refuse' was never awaited"):
            lab.wait_until(forget, within="1m")
    assert {request.error for request in traffic.requests} == {"a missing await"}


def test_a_check_names_an_unawaited_read_back_and_why_every_write_failed():
    with Traffic(lambda _: refuse(), inputs=[1], timeout="1m") as writes:
        pass
    with pytest.raises(UsageError, match="has not been awaited"):
        writes.assert_no_lost_writes(Awaitable())
    with pytest.raises(AssertionError, match=r"no write was acknowledged.*1 x ConnectionError"):
        writes.assert_no_lost_writes([])


def test_calls_begin_while_earlier_ones_still_run():
    numbers = itertools.count(1)
    fifth_has_begun = threading.Event()

    def wait_for_the_fifth():
        if next(numbers) == 5:
            fifth_has_begun.set()
        return fifth_has_begun.wait(60)

    with Traffic(wait_for_the_fifth, rate=200, timeout="1m") as traffic:
        traffic.wait(5)
    assert traffic.requests[0].ok


def test_hanging_calls_fail_and_use_a_bounded_number_of_threads(hang):
    with Traffic(hang, rate=200, timeout="50ms", concurrency=3, name="hanging") as traffic:
        traffic.wait(6)
    assert [thread.name for thread in threading.enumerate()].count("hanging") == 3
    assert [request.was_sent for request in traffic.requests[:5]] == [True] * 3 + [False] * 2
    with pytest.raises(AssertionError, match="were not sent"):
        traffic.assert_no_successes()
    with pytest.raises(AssertionError, match="3 x timed out"):
        traffic.assert_no_failures()


def test_traffic_that_never_ran_passes_no_assertion():
    traffic = Traffic(lambda: True)
    for check in (traffic.assert_no_failures, traffic.assert_no_successes, lambda: traffic.assert_latency(1)):
        with pytest.raises(AssertionError, match="nothing to judge"):
            check()


def test_a_wait_outlasts_errors_and_returns_the_value(lab):
    divisors = iter([0, 9, 1])
    assert lab.wait_until(lambda: 4 // next(divisors), within="1m") == 4


def test_a_wait_ends_although_its_condition_hangs(lab, hang):
    lab.bounds = {"leader": 0.01}
    with pytest.raises(AssertionError, match=r"leader did not hold within 0\.01 s: its first call did not"):
        lab.wait_until(hang, within="1h", name="leader")


def test_text_is_withheld_if_the_secrets_are_unknown(lab, tmp_path):
    lab.note("hunter2")
    lab.config.write_text("{")
    page = lab.save_report(tmp_path / "report", failure="hunter2").read_text()
    assert ("hunter2" in page, "withheld" in page) == (False, True)


@pytest.mark.parametrize(
    "call",
    [
        lambda lab: lab.traffic("called already"),
        lambda lab: lab.traffic(print, rate=0),
        lambda lab: lab.traffic(print, rate=float("nan")),
        lambda lab: lab.traffic(print, rate=1001),
        lambda lab: lab.traffic(print, concurrency=0),
        lambda lab: lab.traffic(print, timeout="soon"),
        lambda lab: lab.traffic(print).wait(1),
        lambda lab: lab.traffic(print).assert_latency(1, percentile=0),
        lambda lab: lab.wait_until(print, within=-1),
        lambda lab: lab.wait_until(True, within=1),
        lambda lab: lab.fault.kill(),
        lambda lab: lab.exec("web"),
        lambda lab: open_lab(lab.config, name="../other"),
        lambda lab: open_lab(lab.config, runtime="lxc"),
    ],
)
def test_a_bad_argument_is_refused(lab, call):
    with pytest.raises(UsageError, match="FG0930"):
        call(lab)


def test_a_saved_history_and_a_verdict_are_masked(tmp_path):
    def mask(text):
        return text.replace("hunter22", "***")

    with Traffic(int, inputs=["hunter22"], timeout="1m", masker=lambda: mask) as calls:
        pass
    with pytest.raises(AssertionError) as failures:
        calls.assert_no_failures()
    with pytest.raises(AssertionError) as writes:
        calls.assert_no_lost_writes([])
    for text in (
        calls.save_history(tmp_path / "history").read_text(),
        str(failures.value),
        str(writes.value),
    ):
        assert ("***" in text, "hunter22" in text) == (True, False)
