"""Compute the prefix cache hit ratio over the last minute from lifetime counters."""

from grid.reconcile.observe.latency import WINDOW_S
from praxis_frozen import Frozen


class HitRatioWindow(Frozen):
    """The prefix cache hit ratio over the last minute, with the scrapes behind it.

    Each scrape is (time, hits, lookups). `ratio` keeps its last value while there are no lookups.
    """

    scrapes: tuple[tuple[float, float, float], ...] = ()
    ratio: float | None = None

    @property
    def recent(self) -> tuple[float, float]:
        """The cache hits and lookups between the window's first and last scrape.

        The window must not be empty.
        """
        (_, old_hits, old_lookups), (_, hits, lookups) = self.scrapes[0], self.scrapes[-1]
        return hits - old_hits, lookups - old_lookups

    def add(self, hits: float, lookups: float, now: float) -> HitRatioWindow:
        """Return a new window that includes one more scrape of the lifetime *hits* and *lookups* counters.

        If a counter has gone down, the server has restarted with an empty cache, so earlier scrapes are
        dropped.
        """
        scrapes = (*self.scrapes, (now, hits, lookups))
        if not self.scrapes or hits < self.scrapes[-1][1] or lookups < self.scrapes[-1][2]:
            return HitRatioWindow(scrapes[-1:])
        while scrapes[1][0] <= now - WINDOW_S:
            scrapes = scrapes[1:]
        _, old_hits, old_lookups = scrapes[0]
        ratio = (hits - old_hits) / (lookups - old_lookups) if lookups > old_lookups else self.ratio
        return HitRatioWindow(scrapes, ratio)
