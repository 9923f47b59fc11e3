"""The prefix cache hit ratio covers recent lookups only."""

from grid.reconcile.observe.hit_ratio import HitRatioWindow


def test_the_ratio_follows_the_last_minute() -> None:
    window = HitRatioWindow()
    for now, hits, lookups, ratio in [
        (0, 900, 1000, None),  # lifetime totals
        (30, 900, 1100, 0.0),
        (60, 1000, 1200, 0.5),
        (90, 1100, 1300, 1.0),
        (200, 1100, 1300, 1.0),  # idle
        (210, 1, 10, None),  # restarted
        (220, 2, 20, 0.1),
    ]:
        window = window.add(hits, lookups, now)
        assert window.ratio == ratio, now
