"""Followed logs yield each line once across restarts, replacements and engine errors."""

import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from forge.app.logs.follow import LabLogs, LogRequest
from forge.errors import OperationFailed, UsageError
from forge.plan.interfaces.host import Host, LogLine
from tests.forge.kit.fake_host import FakeHost
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.usefixtures("brief_uptime")

TWO = file("name: web, args: [say, up]", "name: db, args: [say, up]")


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeLab:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    lab = FakeLab(tmp_path / "lab")
    lab.write(TWO)
    lab.up()
    return lab


def logs(lab, request, cancel, open_host):
    found = LabLogs(lab, replace(request, only_services=True), open_host=open_host)
    yield from found.stored()
    if request.follow:
        yield from found.follow(cancel)


class Follower:
    """Runs `logs --follow` in a thread and collects the output in `lines`."""

    def __init__(self, lab: FakeLab, open_host: Callable[[str, Path], Host], *names: str) -> None:
        self.lines: list[LogLine] = []
        self.cancel = threading.Event()
        request = LogRequest(names=names, follow=True)
        self.thread = threading.Thread()
        self._each = lab, request, open_host

    def __enter__(self) -> Follower:
        lab, request, open_host = self._each

        def follow() -> None:
            for line in logs(lab.lab, request, self.cancel, open_host):
                self.lines.append(line)

        self.thread = threading.Thread(target=follow, daemon=True)
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.cancel.set()
        self.thread.join(10)
        assert not self.thread.is_alive()

    def comes(self, *texts: str) -> None:
        deadline = time.monotonic() + 10
        while [line.text for line in self.lines] != list(texts):
            assert time.monotonic() < deadline, [line.text for line in self.lines]
            time.sleep(0.01)


def test_lines_of_all_services_merged_by_time(lab: FakeLab) -> None:
    lab.machine.containers["lab-web"].lines.clear()
    for name, text in (("web", "1"), ("db", "2"), ("web", "3")):
        FakeHost(lab.machine).write(f"lab-{name}", text)
    found = list(logs(lab.lab, LogRequest(), threading.Event(), lab.open_host))
    assert [(line.service, line.text) for line in found][-3:] == [("web", "1"), ("db", "2"), ("web", "3")]


@pytest.mark.slow
def test_follow_survives_restart_and_recreation(lab: FakeLab) -> None:
    with Follower(lab, lab.open_host, "web") as follower:
        follower.comes("up", "ready")
        lab.write(TWO.replace("name: web, args: [say, up]", "name: web, args: [say, again]"))
        lab.up()
        follower.comes("up", "ready", "again", "ready")


@pytest.mark.slow
def test_follow_ends_when_the_service_is_removed(lab: FakeLab) -> None:
    with Follower(lab, lab.open_host, "web") as follower:
        follower.comes("up", "ready")
        lab.write(file("name: db, args: [say, up]"))
        lab.up()
        follower.thread.join(10)
        assert not follower.thread.is_alive()


class Stumbling(FakeHost):
    """A host whose log stream fails after each line, a limited number of times."""

    breaks = 3

    def logs(self, observed, **how):  # type: ignore[no-untyped-def]
        lines = super().logs(observed, **how)
        return self._broken(lines) if how.get("follow") else lines

    def _broken(self, lines: Iterator[LogLine]) -> Iterator[LogLine]:
        for line in lines:
            yield line
            if Stumbling.breaks:
                Stumbling.breaks -= 1
                raise OperationFailed("FG0302", "the engine stumbled")


@pytest.mark.slow
def test_engine_errors_neither_lose_nor_repeat_lines(lab: FakeLab) -> None:
    Stumbling.breaks = 3
    with Follower(lab, lambda runtime, _: Stumbling(lab.machine, runtime), "web") as follower:
        follower.comes("up", "ready")
        FakeHost(lab.machine).write("lab-web", "more")
        follower.comes("up", "ready", "more")


@pytest.mark.slow
def test_a_log_that_stays_unreadable_ends_with_its_error(lab: FakeLab) -> None:
    Stumbling.breaks = 99
    request = LogRequest(("web",), follow=True)
    with pytest.raises(OperationFailed, match="stumbled"):
        list(logs(lab.lab, request, threading.Event(), lambda runtime, _: Stumbling(lab.machine, runtime)))


def test_a_missing_service_is_reported(lab: FakeLab) -> None:
    with pytest.raises(UsageError, match="no service called 'wbe'"):
        list(logs(lab.lab, LogRequest(names=("wbe",)), threading.Event(), lab.open_host))
