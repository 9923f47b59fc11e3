"""Parse a metric name with label matchers, as in `requests{state="waiting", model!="draft"}`."""

import re
from collections.abc import Mapping
from functools import lru_cache

from praxis_frozen import Frozen

_SELECTOR = re.compile(r"\s*+([^\s{}]++)\s*+(?:\{(.*)\}\s*+)?", re.DOTALL)
# The Gateway API inference extension writes values without quotes.
_MATCHER = re.compile(r'\s*+(\w++)\s*+(!?=)\s*+(?:"((?:[^"\\]|\\.)*+)"|([\w./:-]++))\s*+(?:,\s*+|\Z)')
_ESCAPE = re.compile(r"\\(.)")


class Selector(Frozen):
    """A metric and its (label, must equal, value) matchers. As in PromQL, a missing label is empty."""

    name: str
    matchers: frozenset[tuple[str, bool, str]] = frozenset()

    def matches(self, labels: Mapping[str, str]) -> bool:
        return all((labels.get(label, "") == value) is equal for label, equal, value in self.matchers)


@lru_cache(maxsize=1024)
def parse_selector(text: str) -> Selector | None:
    """Parse a Prometheus selector such as `name` or `name{label="value"}`, or return None if malformed."""
    if (whole := _SELECTOR.fullmatch(text)) is None:
        return None
    body, at, matchers = (whole[2] or "").strip(), 0, set()
    while at < len(body):
        if (found := _MATCHER.match(body, at)) is None:
            return None
        value = found[4] or _ESCAPE.sub(lambda escape: "\n" if escape[1] == "n" else escape[1], found[3])
        matchers.add((found[1], found[2] == "=", value))
        at = found.end()
    return Selector(whole[1], frozenset(matchers))
