"""Many searches share one read of the logs."""

from types import SimpleNamespace

from forge.app.monitor import shared_read
from forge.app.monitor.shared_read import SharedRead


def test_a_result_is_kept_for_twice_as_long_as_its_read_took(monkeypatch):
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr(shared_read, "time", SimpleNamespace(monotonic=lambda: clock.now))

    def read():
        clock.now += 2
        return clock.now

    shared = SharedRead()
    results = []
    for clock.now in (0, 1, 5.9, 6.1):  # a caller that asked at 1 s has waited for the first read
        results.append(shared.get(read))
    assert results == [2, 2, 2, 8.1]
