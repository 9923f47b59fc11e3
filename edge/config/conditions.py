"""Filter conditions: `when` and `unless` clauses on the normalised path, method and headers."""

from collections.abc import Callable, Mapping, Sequence
from typing import Annotated

from pydantic import Field, field_validator

from edge.config.headers import HeaderMatches
from edge.config.paths import check_match_path, normalise
from edge.config.strict import StrictModel, rule

type RequestPredicate = Callable[[bytes, bytes, Mapping[bytes, bytes]], bool]
"""A test of a request, called with its method, raw path and headers."""
type ReplyPredicate = Callable[[int, Callable[[bytes], bytes | None]], bool]
"""A test of a response, called with its status and a function that returns a header's value."""


class RequestMatch(StrictModel):
    """Request criteria that must all match.

    path: the exact path, after normalisation.
    path_prefix: a prefix of whole path segments.
    methods: any of these methods.
    headers: header values that must match exactly.
    """

    path: str | None = None
    path_prefix: str | None = None
    methods: Annotated[list[str], Field(min_length=1)] | None = None
    headers: Annotated[HeaderMatches, Field(min_length=1)] | None = None

    _check_path = field_validator("path", "path_prefix")(check_match_path)

    @rule
    def _check_not_empty(self) -> None:
        # With a key but no value, `unless: {path_prefix: }` would turn its filter off for every request.
        if all(value is None for value in (self.path, self.path_prefix, self.methods, self.headers)):
            raise ValueError("needs at least one of path, path_prefix, methods, headers")


class Condition(StrictModel):
    """A request condition with exactly one of `when` and `unless`.

    when: run the filter only if the request matches.
    unless: skip the filter if the request matches.
    """

    when: RequestMatch | None = None
    unless: RequestMatch | None = None

    @rule
    def _check_exactly_one(self) -> None:
        if (self.when is None) == (self.unless is None):
            raise ValueError("needs exactly one of when, unless")


class ReplyMatch(StrictModel):
    """Response criteria that must all match.

    status: any of these statuses.
    headers: header values that must match exactly.
    """

    status: Annotated[list[Annotated[int, Field(ge=100, le=599)]], Field(min_length=1)] | None = None
    headers: Annotated[HeaderMatches, Field(min_length=1)] | None = None

    @rule
    def _check_has_value(self) -> None:
        # With a key but no value, `unless: {status: }` would turn its filter off for every response. A
        # literal `{}` stays valid, because released configurations may contain it.
        if self.model_fields_set and self.status is None and self.headers is None:
            raise ValueError("needs at least one of status, headers")


class ReplyCondition(StrictModel):
    """A response condition with exactly one of `when` and `unless`.

    when: process the response only if it matches.
    unless: leave the response alone if it matches.
    """

    when: ReplyMatch | None = None
    unless: ReplyMatch | None = None

    @rule
    def _check_exactly_one(self) -> None:
        if (self.when is None) == (self.unless is None):
            raise ValueError("needs exactly one of when, unless")


def compile_request(conditions: Sequence[Condition]) -> RequestPredicate | None:
    """Compile *conditions* into one predicate that requires them all; None if there are none."""
    given = [(c.when or c.unless, c.when is not None) for c in conditions]
    tests = [(_compile_match(match), expected) for match, expected in given if match is not None]
    if not tests:
        return None
    return lambda method, path, fields: all(
        test(method, path, fields) is expected for test, expected in tests
    )


def compile_reply(conditions: Sequence[ReplyCondition]) -> ReplyPredicate | None:
    """Compile response *conditions* into one predicate that requires them all; None if there are none."""
    if not conditions:
        return None

    def matches(match: ReplyMatch, status: int, header: Callable[[bytes], bytes | None]) -> bool:
        if match.status is not None and status not in match.status:
            return False
        expected = (match.headers or {}).items()
        return all(header(name.lower().encode()) == value.encode() for name, value in expected)

    given = [(c.when or c.unless, c.when is not None) for c in conditions]
    tests = [(match, expected) for match, expected in given if match is not None]
    return lambda status, header: all(matches(match, status, header) is expected for match, expected in tests)


def _compile_match(match: RequestMatch) -> RequestPredicate:
    path = None if match.path is None else match.path.encode()
    prefix = None if match.path_prefix is None else match.path_prefix.encode()
    methods = None if match.methods is None else frozenset(m.upper().encode() for m in match.methods)
    expected = tuple((name.lower().encode(), value.encode()) for name, value in (match.headers or {}).items())

    def matches(method: bytes, sent: bytes, fields: Mapping[bytes, bytes]) -> bool:
        if methods is not None and method not in methods:
            return False
        if path is not None or prefix is not None:
            clean = normalise(sent)
            if (path is not None and clean != path) or (
                prefix is not None and not has_path_prefix(clean, prefix)
            ):
                return False
        return all(fields.get(name) == value for name, value in expected)

    return matches


def has_path_prefix(path: bytes, prefix: bytes) -> bool:
    """Return whether *path* begins with *prefix* in whole segments.

    For example, `/api` covers `/api` and `/api/x`, but not `/apiary`.
    """
    return path.startswith(prefix) and (
        prefix.endswith(b"/") or len(path) == len(prefix) or path[len(prefix)] == 47
    )
