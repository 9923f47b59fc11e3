"""Rules for renewing certificates and validating their names and destinations."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from forge.plan.resources import AuthorityResource, LeafResource

RENEW_BEFORE_FRACTION: Final = 1 / 3
"""Remaining share of its lifetime at which a certificate is renewed, early enough for a rarely used lab."""

MAX_NAME: Final = 64
"""Maximum length of a common name or organization (RFC 5280, appendix A.1)."""

_DAY: Final = 86400.0


def renewal_reason(made_at: float, not_after: float, now: float) -> str:
    """Return why a certificate needs renewal, or an empty string. Times are Unix seconds.

    A certificate is renewed when less than a third of its lifetime is left. It is also renewed if its issue
    date is more than a day in the future, as after the clock was set back.
    """
    if now < made_at - _DAY:
        return "its issue date is in the future"
    left = not_after - now
    if left <= 0:
        return "it has expired"
    if left < (not_after - made_at) * RENEW_BEFORE_FRACTION:
        return f"it expires in {_rough_duration(left)}"
    return ""


def _rough_duration(seconds: float) -> str:
    for unit, size in (("days", _DAY), ("hours", 3600.0), ("minutes", 60.0)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} s"


def issuers(name: str, parents: Mapping[str, str | None]) -> Iterator[str]:
    """Yield the chain of certificate authorities above the named one, ending with the root."""
    while parent := parents.get(name):
        yield (name := parent)


def path_lengths(parents: Mapping[str, str | None]) -> dict[str, int]:
    """Return, for each certificate authority, the number of levels of authorities below it."""
    lengths = dict.fromkeys(parents, 0)
    for name in parents:
        for level, issuer in enumerate(issuers(name, parents), 1):
            lengths[issuer] = max(lengths[issuer], level)
    return lengths


def destination_conflicts(places: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield an error message whenever two certificates would be written to the same folder or Secret.

    *places* holds pairs of a certificate's description, such as `certificate web`, and its destination.
    """
    first: dict[str, str] = {}
    for who, where in places:
        other = first.setdefault(where, who)
        if other != who:
            yield f"{other} and {who} are both written to {where}"


def invalid_names(wanted: AuthorityResource | LeafResource) -> Iterator[str]:
    """Yield a message for each invalid name in a certificate's subject or alternative names.

    It checks the length of the common name and the organization, and that DNS names and URIs are printable
    ASCII without spaces.
    """
    for what, text in (("commonName", wanted.common_name), ("organization", wanted.organization)):
        if text is not None and len(text) > MAX_NAME:
            yield f"{what} {text!r} has {len(text)} characters; the limit is {MAX_NAME}"
    for kind in ("dns", "uri"):
        for name in getattr(wanted, kind, ()):
            if not is_plain_name(name):
                yield f"{kind} name {name!r} is not plain ASCII (write an IDN as xn--...)"


def is_plain_name(name: str) -> bool:
    return name.isascii() and name.isprintable() and " " not in name
