"""Recognise requests that fail because the server rejects the client, and not because of a fault. No I/O."""

from collections.abc import Collection, Iterable
from dataclasses import replace
from http import HTTPStatus

from forge.api.observations import Request
from forge.fault_run.probes import has_status


class RateLimit(str):
    """The problem of a lab whose only failures have the status 429. It is no finding."""

    __slots__ = ()


def are_rate_limited(failed: Collection[Request]) -> bool:
    return bool(failed) and all(has_status(one.detail, HTTPStatus.TOO_MANY_REQUESTS) for one in failed)


def without_rate_limit(requests: Iterable[Request]) -> list[Request]:
    """Return the requests as if each one with the status 429 had succeeded."""
    return [replace(one, error="") if are_rate_limited([one]) else one for one in requests]


def rate_limit(symptom: str) -> RateLimit:
    return RateLimit(f"{symptom}. That is a rate limit: once it has reset, pass a lower --rate")


def credentials_note(problem: str, *, is_cured: bool) -> str:
    """Return a note that the credentials may have expired, if the request still gets 401 after a repair.

    A 401 is not taken for a user's mistake outright, because a failed session store causes it too.
    """
    if is_cured or not has_status(problem, HTTPStatus.UNAUTHORIZED):
        return ""
    return "The request's credentials may have expired."
