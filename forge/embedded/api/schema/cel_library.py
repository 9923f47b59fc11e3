"""Kubernetes' CEL extensions for lists, regular expressions, URLs, IP addresses and quantities.

Opaque types are represented as single-key maps, which keeps overloads unambiguous. List indexOf and
lastIndexOf are missing because the strings extension owns those names.
"""

import ipaddress
import json
from collections.abc import Callable
from fractions import Fraction
from itertools import pairwise
from typing import Any, Final
from urllib.parse import parse_qs, urlsplit

from forge.embedded.api.machinery import quantity
from forge.embedded.api.schema import cel_lists
from forge.embedded.api.schema.patterns import compiled
from praxis_frozen import Frozen

ADDRESS: Final = "ip"
NETWORK: Final = "cidr"
QUANTITY: Final = "quantity"
URL: Final = "url"


class Function(Frozen):
    """One overload of a function. Both CEL engines declare it from these names of its types."""

    name: str
    takes: tuple[str, ...]
    gives: str
    is_method: bool
    run: Callable[..., Any]


def _method(name: str, takes: str, gives: str, run: Callable[..., Any]) -> Function:
    return Function(name, tuple(takes.split()), gives, is_method=True, run=run)


def _global(name: str, takes: str, gives: str, run: Callable[..., Any]) -> Function:
    return Function(name, tuple(takes.split()), gives, is_method=False, run=run)


def _is_sorted(items: list[Any]) -> bool:
    return all(left <= right for left, right in pairwise(items))


def _equivalent(left: list[Any], right: list[Any]) -> bool:
    return all(item in right for item in left) and all(item in left for item in right)


def _find(text: str, pattern: str) -> str:
    return next(iter(_find_all(text, pattern, 1)), "")


def _find_all(text: str, pattern: str, most: int = -1) -> list[str]:
    regex = compiled(pattern)
    if regex is None:
        raise ValueError(f"Illegal regex: {pattern}")
    found = [match.group() for match in regex.finditer(text)]
    return found if most < 0 else found[:most]


def _substring(text: str, start: int, end: int | None = None) -> str:
    end = len(text) if end is None else end
    for index in (start, end):
        if not 0 <= index <= len(text):
            raise IndexError(f"index out of range: {index}")
    if start > end:
        raise IndexError(f"invalid substring range. start: {start}, end: {end}")
    return text[start:end]


def _parses(reader: Callable[[str], object], text: str) -> bool:
    try:
        reader(text)
    except ValueError:
        return False
    return True


def _require(text: str, check: Callable[[str], bool], what: str) -> str:
    if not check(text):
        raise ValueError(f"{what} parse error during conversion from string: {text}")
    return text


def _is_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        _ = parts.port
    except ValueError:
        return False
    return bool(parts.scheme or text.startswith("/")) and not any(c.isspace() for c in text)


def _port(given: Any) -> str:
    port = urlsplit(given[URL]).port
    return "" if port is None else str(port)


def _link_local_multicast(given: Any) -> bool:
    found = ipaddress.ip_address(given[ADDRESS])
    if found.version == 4:
        return found in ipaddress.ip_network("224.0.0.0/24")
    return found in ipaddress.ip_network("ff02::/16")


def _global_unicast(given: Any) -> bool:
    found = ipaddress.ip_address(given[ADDRESS])
    none = found.is_unspecified or found.is_loopback or found.is_multicast or found.is_link_local
    return not none and str(found) != "255.255.255.255"


def _address(given: Any) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    return ipaddress.ip_address(given[ADDRESS])


def _query(given: Any) -> dict[str, list[str]]:
    return parse_qs(urlsplit(given[URL]).query, keep_blank_values=True)


def _contains_ip(network: Any, address: Any) -> bool:
    return ipaddress.ip_address(address[ADDRESS]) in _network(network)


def _network(given: Any) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    return ipaddress.ip_interface(given[NETWORK]).network


def _contains(outer: Any, inner: Any) -> bool:
    mine, theirs = _network(outer), _network(inner)
    return mine.version == theirs.version and theirs.subnet_of(mine)  # type: ignore[arg-type]


def _quantity(text: str) -> dict[str, Any]:
    return _wrap_quantity(quantity.parse(text))


def _wrap_quantity(value: Fraction) -> dict[str, Any]:
    return {QUANTITY: str(value)}


def _value(given: Any) -> Fraction:
    return Fraction(given[QUANTITY])


def _compare(left: Any, right: Any) -> int:
    return (_value(left) > _value(right)) - (_value(left) < _value(right))


def _as_integer(given: Any) -> int:
    value = _value(given)
    if value.denominator != 1:
        raise ValueError("cannot convert value to integer")
    return int(value)


FUNCTIONS: Final = (
    _global("k8s_equal", "string list", "bool", lambda text, pair: cel_lists.equal(json.loads(text), *pair)),
    _global(
        "k8s_contains", "string list", "bool", lambda text, pair: cel_lists.contains(json.loads(text), *pair)
    ),
    _global("k8s_union", "list list", "list", cel_lists.union),
    _method("k8s_substring", "string int", "string", _substring),
    _method("k8s_substring", "string int int", "string", _substring),
    _method("isSorted", "list", "bool", _is_sorted),
    _global("sets.contains", "list list", "bool", lambda a, b: all(item in a for item in b)),
    _global("sets.intersects", "list list", "bool", lambda a, b: any(item in a for item in b)),
    _global("sets.equivalent", "list list", "bool", _equivalent),
    _method("sum", "list", "dyn", sum),
    _method("min", "list", "dyn", min),
    _method("max", "list", "dyn", max),
    _method("find", "string string", "string", _find),
    _method("findAll", "string string", "strings", _find_all),
    _method("findAll", "string string int", "strings", _find_all),
    _global("isURL", "string", "bool", _is_url),
    _global("url", "string", "opaque", lambda s: {URL: _require(s, _is_url, "URL")}),
    _method("getScheme", "opaque", "string", lambda u: urlsplit(u[URL]).scheme),
    _method("getHost", "opaque", "string", lambda u: urlsplit(u[URL]).netloc.rpartition("@")[2]),
    _method("getHostname", "opaque", "string", lambda u: urlsplit(u[URL]).hostname or ""),
    _method("getPort", "opaque", "string", _port),
    _method("getEscapedPath", "opaque", "string", lambda u: urlsplit(u[URL]).path),
    _method("getQuery", "opaque", "opaque", _query),
    _global("isIP", "string", "bool", lambda s: _parses(ipaddress.ip_address, s)),
    _global("ip", "string", "opaque", lambda s: {ADDRESS: str(ipaddress.ip_address(s))}),
    _global("ip.isCanonical", "string", "bool", lambda s: str(ipaddress.ip_address(s)) == s),
    _method("family", "opaque", "int", lambda a: _address(a).version),
    _method("isLoopback", "opaque", "bool", lambda a: _address(a).is_loopback),
    _method("isUnspecified", "opaque", "bool", lambda a: _address(a).is_unspecified),
    _method("isLinkLocalMulticast", "opaque", "bool", _link_local_multicast),
    _method("isLinkLocalUnicast", "opaque", "bool", lambda a: _address(a).is_link_local),
    _method("isGlobalUnicast", "opaque", "bool", _global_unicast),
    _global("isCIDR", "string", "bool", lambda s: "/" in s and _parses(ipaddress.ip_interface, s)),
    _global("cidr", "string", "opaque", lambda s: {NETWORK: str(ipaddress.ip_interface(s))}),
    _method("containsIP", "opaque string", "bool", lambda n, a: _contains_ip(n, {ADDRESS: a})),
    _method("containsIP", "opaque opaque", "bool", _contains_ip),
    _method("containsCIDR", "opaque string", "bool", lambda n, o: _contains(n, {NETWORK: o})),
    _method("containsCIDR", "opaque opaque", "bool", _contains),
    _method("ip", "opaque", "opaque", lambda n: {ADDRESS: str(ipaddress.ip_interface(n[NETWORK]).ip)}),
    _method("prefixLength", "opaque", "int", lambda n: _network(n).prefixlen),
    _method("masked", "opaque", "opaque", lambda n: {NETWORK: str(_network(n))}),
    _global("isQuantity", "string", "bool", lambda s: _parses(quantity.parse, s)),
    _global("quantity", "string", "opaque", _quantity),
    _method("sign", "opaque", "int", lambda q: (_value(q) > 0) - (_value(q) < 0)),
    _method("isInteger", "opaque", "bool", lambda q: _value(q).denominator == 1),
    _method("asInteger", "opaque", "int", _as_integer),
    _method("asApproximateFloat", "opaque", "double", lambda q: float(_value(q))),
    _method("add", "opaque opaque", "opaque", lambda a, b: _wrap_quantity(_value(a) + _value(b))),
    _method("add", "opaque int", "opaque", lambda a, b: _wrap_quantity(_value(a) + b)),
    _method("sub", "opaque opaque", "opaque", lambda a, b: _wrap_quantity(_value(a) - _value(b))),
    _method("sub", "opaque int", "opaque", lambda a, b: _wrap_quantity(_value(a) - b)),
    _method("isLessThan", "opaque opaque", "bool", lambda a, b: _value(a) < _value(b)),
    _method("isGreaterThan", "opaque opaque", "bool", lambda a, b: _value(a) > _value(b)),
    _method("compareTo", "opaque opaque", "int", _compare),
)
