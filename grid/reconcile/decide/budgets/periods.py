"""Budget periods: calendar days, weeks from Monday, and months, in UTC.

Sites agree on a period's name without agreeing on the time, so each period is a counter of its own.
"""

from datetime import UTC, date, datetime, timedelta
from functools import lru_cache
from typing import Final

from grid.crd.network_policies import BudgetPeriod
from praxis_frozen import Frozen

DAY_S: Final = 86_400
# A gateway's report or a peer's gossip can show spend this much older than itself.
LAG_S: Final = 15.0


class Period(Frozen):
    """One budget period (a UTC day, week or month), from `start` up to `end` in Unix seconds."""

    name: str
    start: int
    end: int

    def __contains__(self, at: float) -> bool:
        return self.start <= at < self.end


def period_at(kind: BudgetPeriod, at: float) -> Period:
    return _period(kind, int(at // DAY_S))


@lru_cache(maxsize=16)
def _period(kind: BudgetPeriod, day_number: int) -> Period:
    day = datetime.fromtimestamp(day_number * DAY_S, UTC).date()
    if kind == "daily":
        first, following = day, day + timedelta(1)
    elif kind == "weekly":
        first = day - timedelta(day.weekday())
        following = first + timedelta(7)
    else:
        first = day.replace(day=1)
        following = (first + timedelta(31)).replace(day=1)
    return Period(f"{first}/{kind}", _midnight(first), _midnight(following))


def _midnight(day: date) -> int:
    return (day - date(1970, 1, 1)).days * DAY_S
