"""The days and months of caps and budgets, which begin at 00:00 UTC. Times are Unix seconds."""

import calendar
import time
from typing import Final

_DAY_S: Final = 86_400


def day_of(wall: float) -> str:
    """Return the UTC date of a Unix time, such as `2027-01-15`."""
    return time.strftime("%Y-%m-%d", time.gmtime(wall))


def first_of_month(wall: float) -> str:
    """Return the date on which the month of a Unix time began, such as `2027-01-01`."""
    return time.strftime("%Y-%m-01", time.gmtime(wall))


def month_before(month: str) -> str:
    """Return the month before one such as `2027-01`."""
    return day_of(calendar.timegm(time.strptime(month, "%Y-%m")) - 1)[:7]


def end_of_day(wall: float) -> int:
    """Return the next midnight in UTC, when daily caps reset."""
    return (int(wall) // _DAY_S + 1) * _DAY_S


def end_of_month(wall: float) -> int:
    """Return the start of the next month in UTC, when monthly caps reset."""
    today = time.gmtime(wall)
    days_left = calendar.monthrange(today.tm_year, today.tm_mon)[1] - today.tm_mday
    return end_of_day(wall) + days_left * _DAY_S


def format_time(wall: float) -> str:
    """Return a Unix time as text, such as `2027-01-15T00:00:00Z`."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(wall))
